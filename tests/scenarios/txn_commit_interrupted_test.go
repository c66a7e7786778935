package scenarios_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// beginWith begins a transaction that writes "v" to the keys.
func (c *cluster) beginWith(db *app.Client, keys []string, opts ...app.TxnOption) (tx *app.Txn) {
	c.t.Helper()
	c.must(func(context.Context) (err error) {
		ctx := context.Background() // a pipelined transaction ends with the context of Begin
		if tx, err = db.Begin(ctx, opts...); err != nil {
			return err
		}
		return putAll(tx, keyList(keys...))
	})
	return tx
}

// commitUntil commits a transaction with a context that is cancelled by the function that arm receives.
func (c *cluster) commitUntil(tx *app.Txn, arm func(cancel func())) (err error) {
	c.t.Helper()
	c.do(func(context.Context) {
		ctx, cancel := embed.Context(c.w, 5*time.Second)
		defer cancel()
		arm(cancel)
		_, err = tx.Commit(ctx)
	})
	return err
}

// One store has answered that it cannot choose a commit timestamp, so the locks alone cannot commit the transaction.
// The other prewrite is applied, and its response is lost.
func TestLostPrewriteAfterAConfirmedFallbackAborts(t *testing.T) {
	t.Parallel()
	for fallback, want := range map[bool]app.Outcome{true: app.Aborted, false: app.Unknown} {
		c := newCluster(t, "m")
		db, _ := c.client("fast", app.FastCommits())
		intercept(c.w, "fast", ports.VerbPrewrite, func(x *sim.Exchange) {
			switch req := x.Request.(*ports.PrewriteRequest); {
			case string(req.Mutations[0].Key) == "z":
				x.OnReply(func(ports.Reply) { x.Drop() })
			case fallback:
				req.MaxCommitTS = req.StartTS
			}
		})
		err := c.commitUntil(c.begin(db, "a=1", "z=1"), func(cancel func()) {
			c.w.After(c.w.Now().Add(100*time.Millisecond), cancel)
		})
		require.ErrorIs(t, err, app.ErrCancelled)
		require.Equal(t, want, app.OutcomeOf(err))
		c.idle(time.Minute)
		require.Equal(t, map[bool]string{true: "", false: "a=1 z=1"}[fallback], c.get("a", "z"))
	}
}

// The caller cancels at the instant at which the store reports that the deciding request may have been applied.
func TestCancellationDoesNotHideAnUndeterminedResult(t *testing.T) {
	t.Parallel()
	for verb, mode := range map[ports.Verb]app.TxnOption{ports.VerbPrewrite: nil, ports.VerbCommit: app.TwoPhaseOnly()} {
		c := newCluster(t)
		db, _ := c.client("fast", app.FastCommits())
		err := c.commitUntil(c.beginWith(db, []string{"a"}, mode), func(cancel func()) {
			intercept(c.w, "fast", verb, func(x *sim.Exchange) {
				x.OnReply(func(ports.Reply) {
					x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultUndeterminedResult})
					c.w.After(c.w.Now(), cancel)
				})
			})
		})
		require.ErrorIs(t, err, app.ErrCancelled, verb)
		require.Equal(t, app.Unknown, app.OutcomeOf(err), verb)
		require.Equal(t, "a=v", c.get("a"), verb)
	}
}

// The deciding request is applied, but the client does not learn that. Whatever error a later attempt gets, the
// reported outcome is true.
func TestOutcomeIsTrueAfterAnErrorOfARetriedCommit(t *testing.T) {
	t.Parallel()
	keyError := func(kind ports.KeyErrorKind) func(*sim.Exchange) {
		return func(x *sim.Exchange) {
			e := ports.KeyError{Kind: kind, Text: "injected"}
			if x.Request.Verb() == ports.VerbCommit {
				x.Answer(&ports.CommitReply{Err: &e})
			} else {
				x.Answer(&ports.PrewriteReply{Errors: []ports.KeyError{e}})
			}
		}
	}
	regionError := func(kind ports.FaultKind) func(*sim.Exchange) {
		return func(x *sim.Exchange) { x.AnswerRegionError(ports.RegionFault{Kind: kind}) }
	}
	for mode, k := range map[string]struct {
		bounds []string
		verb   ports.Verb
		option app.TxnOption
	}{
		"one phase":    {nil, ports.VerbPrewrite, nil},
		"async commit": {[]string{"m"}, ports.VerbPrewrite, nil},
		"two phases":   {[]string{"m"}, ports.VerbCommit, app.TwoPhaseOnly()},
	} {
		for firstName, first := range map[string]func(*sim.Exchange){
			"lost":         func(x *sim.Exchange) { x.Fail(ports.CauseConnection) },
			"undetermined": regionError(ports.FaultUndeterminedResult),
		} {
			for laterName, later := range map[string]func(*sim.Exchange){
				"abort": keyError(ports.KeyAbort), "unknown key error": keyError(ports.KeyErrorOther),
				"incompatible": regionError(ports.FaultIncompatibleRequest),
			} {
				c, attempts := newCluster(t, k.bounds...), 0
				db, _ := c.client("fast", app.FastCommits())
				intercept(c.w, "fast", k.verb, func(x *sim.Exchange) {
					if req, ok := x.Request.(*ports.PrewriteRequest); ok && string(req.Mutations[0].Key) == "z" {
						return
					}
					if attempts++; attempts == 1 {
						x.OnReply(func(ports.Reply) { first(x) })
					} else {
						later(x)
					}
				})
				err := c.commitUntil(c.beginWith(db, []string{"a", "z"}, k.option), func(func()) {})
				name := strings.Join([]string{mode, firstName, laterName}, ", ")
				require.Greater(t, attempts, 1, name)
				c.idle(time.Minute)
				stored := c.get("a", "z")
				require.Contains(t, map[app.Outcome][]string{
					app.Committed: {"a=v z=v"}, app.Aborted: {""}, app.Unknown: {"a=v z=v", ""},
				}[app.OutcomeOf(err)], stored, "%s: %v", name, err)
			}
		}
	}
}

// The rollback does not use the commit's context, so it is still retried after a region error.
func TestCancelledCommitIsRolledBackDespiteARegionError(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		keys []string
		opts []app.TxnOption
	}{
		"optimistic, two phases":  {[]string{"a", "z"}, []app.TxnOption{app.TwoPhaseOnly()}},
		"pessimistic, two phases": {[]string{"a", "z"}, []app.TxnOption{app.Pessimistic(), app.TwoPhaseOnly()}},
		"async commit":            {[]string{"a", "z"}, nil},
		"pessimistic, one phase":  {[]string{"z"}, []app.TxnOption{app.Pessimistic()}},
	} {
		c := newCluster(t, "m")
		db, _ := c.client("fast", app.FastCommits())
		tx := c.beginWith(db, k.keys, k.opts...)
		c.must(func(ctx context.Context) error { return lock(ctx, tx, k.keys...) })
		notLeader, rollbacks := ports.RegionFault{Kind: ports.FaultNotLeader}, 0
		intercept(c.w, "fast", ports.VerbNone, func(x *sim.Exchange) {
			switch req := x.Request.(type) {
			case *ports.PrewriteRequest:
				if string(req.Mutations[0].Key) == "z" {
					x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy})
				}
			case *ports.BatchRollbackRequest, *ports.PessimisticRollbackRequest:
				if rollbacks++; rollbacks <= len(k.keys) {
					x.AnswerRegionError(notLeader)
				}
			}
		})
		err := c.commitUntil(tx, func(cancel func()) {
			c.w.After(c.w.Now().Add(100*time.Millisecond), func() {
				require.NotEmpty(t, c.w.Locks(), name)
				cancel()
			})
		})
		require.ErrorIs(t, err, app.ErrCancelled, name)
		require.Equal(t, app.Aborted, app.OutcomeOf(err), name)
		c.awaitUnlocked(time.Second)
		require.Greater(t, rollbacks, len(k.keys), name)
	}
}

// A commit that may have been applied is never followed by a rollback, which could undo a part of the transaction.
func TestPipelinedCommitRollsBackOnlyAfterADefiniteError(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		fail    func(x *sim.Exchange)
		outcome app.Outcome
		stored  string
	}{
		"lost response": {func(x *sim.Exchange) { x.OnReply(func(ports.Reply) { x.Drop() }) }, app.Unknown, "a=v z=v"},
		"undetermined result": {func(x *sim.Exchange) {
			x.OnReply(func(ports.Reply) { x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultUndeterminedResult}) })
		}, app.Unknown, "a=v z=v"},
		"definite error": {func(x *sim.Exchange) {
			x.Answer(&ports.CommitReply{Err: &ports.KeyError{Kind: ports.KeyAbort, Text: "injected"}})
		}, app.Aborted, ""},
	} {
		c := newCluster(t, "m")
		db, _ := c.client("loader")
		tx := c.beginWith(db, []string{"a", "z"}, app.Pipelined())
		c.must(tx.Flush)
		intercept(c.w, "loader", ports.VerbCommit, k.fail)
		intercept(c.w, "loader", ports.VerbCheckTxnStatus, func(x *sim.Exchange) { x.Drop() })
		sent := countRequests(c.w, "loader")
		err := c.commitUntil(tx, func(func()) {})
		require.Equal(t, k.outcome, app.OutcomeOf(err), "%s: %v", name, err)
		c.idle(time.Minute)
		require.Equal(t, k.outcome == app.Aborted, sent.count(ports.VerbBatchRollback) > 0, name)
		require.Equal(t, k.stored, c.get("a", "z"), name)
	}
}

func TestFlushIsNotRetriedAfterItsTransactionIsCancelled(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	flushes := 0
	c.w.Intercept(ports.VerbFlush, func(x *sim.Exchange) {
		x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultStaleCommand})
		flushes++
	})
	var err error
	sent := 0
	c.must(func(ctx context.Context) error {
		short, cancel := embed.Context(c.w, time.Minute)
		defer cancel()
		tx, beginErr := c.db.Begin(short, app.Pipelined())
		if beginErr != nil {
			return beginErr
		}
		c.w.After(c.w.Now().Add(time.Second), func() {
			sent = flushes
			cancel()
		})
		err = errors.Join(putPairs(tx, "a=1"), tx.Flush(ctx))
		return nil
	})
	require.ErrorIs(t, err, app.ErrCancelled)
	c.idle(time.Minute)
	require.Greater(t, sent, 1)
	require.Equal(t, sent, flushes)
}
