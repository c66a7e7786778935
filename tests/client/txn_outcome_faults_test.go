package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// distortedSeeds is how many seeds each test of this file plays.
const distortedSeeds = 25

// Whatever stores answer, a transaction that is reported as committed is there once, and one that is reported as
// aborted is not, nor will it be.
func TestCommitsAreToldTruly(t *testing.T) {
	t.Parallel()
	told := map[app.Outcome]int{}
	for seed := range uint64(distortedSeeds) {
		w, err := sim.New(sim.Config{Seed: seed, Splits: [][]byte{[]byte("b"), []byte("u")}, GCLife: 20 * time.Second})
		require.NoError(t, err)
		outcomes := map[string]app.Outcome{}
		counted := map[string]bool{}
		faults := make([]*writeFaults, 4)
		clients := make([]*app.Client, len(faults))
		running := len(faults)
		for c := range faults {
			name := strconv.Itoa(c)
			faults[c] = injectWriteFaults(w, name, seed*10+uint64(c))
			clients[c], _, err = embed.Tasks(w, name, seed)
			require.NoError(t, err)
			random := rand.New(rand.NewPCG(seed, uint64(c)))
			w.Go(name, func(task *sim.Task) {
				for i := range 10 {
					id := fmt.Sprintf("u%s%02d", name, i)
					counted[id] = random.IntN(2) == 0
					ctx, cancel := randomDeadline(w, random)
					runs := 0
					err := clients[c].Update(ctx, func(ctx context.Context, tx *app.Txn) error {
						runs++
						if err := tx.Delete([]byte("a")); err != nil {
							return err
						}
						if counted[id] {
							if err := increment(ctx, tx); err != nil {
								return err
							}
						}
						return tx.Put(fmt.Append(nil, id, runs), []byte(id))
					})
					cancel()
					outcomes[id] = app.OutcomeOf(err)
					told[outcomes[id]]++
					task.Sleep(time.Duration(random.IntN(int(2 * time.Second))))
				}
				running--
			})
		}
		require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return running == 0 }))
		for _, f := range faults {
			f.rate = 0
		}
		w.Run(w.Now().Add(2*faults[0].maxDelay), nil)
		w.Heal()
		w.Go("judge", func(*sim.Task) {
			ctx, cancel := embed.Context(w, time.Minute)
			defer cancel()
			judge(ctx, t, clients[0], outcomes, counted)
			for _, db := range clients {
				require.NoError(t, db.Close(ctx))
			}
			running--
		})
		w.Run(w.Now().Add(5*time.Minute), nil)
		require.Equal(t, -1, running)
		w.Close()
	}
	require.Len(t, told, 3, "each outcome is met")
}

// judge compares the data of the cluster with the outcomes that were returned: each transaction has written one pair,
// whose value is its name, and some have counted "n" up.
func judge(
	ctx context.Context, t *testing.T, db *app.Client, outcomes map[string]app.Outcome, counted map[string]bool,
) {
	s, err := db.Snapshot(ctx)
	require.NoError(t, err)
	found, count, total := map[string]int{}, 0, ""
	for kv, err := range s.Scan(ctx) {
		require.NoError(t, err)
		if string(kv.Key) == "n" {
			total = string(kv.Value)
			continue
		}
		found[string(kv.Value)]++
		if counted[string(kv.Value)] {
			count++
		}
	}
	require.Equal(t, strconv.Itoa(count), total, "the counter")
	for id, o := range outcomes {
		require.LessOrEqual(t, found[id], 1, id)
		if o != app.Unknown {
			require.Equal(t, o == app.Committed, found[id] == 1, "%s is %v", id, o)
		}
	}
}

func increment(ctx context.Context, tx *app.Txn) error {
	v, err := tx.Get(ctx, []byte("n"))
	if err != nil && !errors.Is(err, app.ErrNotFound) {
		return err
	}
	n, _ := strconv.Atoi(string(v))
	return tx.Put([]byte("n"), []byte(strconv.Itoa(n+1)))
}

// loseCommitReply loses the reply to the first request that can commit a transaction. For the duration of the outage,
// the stores then answer all such requests with ServerIsBusy.
func loseCommitReply(w *sim.World, outage time.Duration) {
	var since ports.Instant
	w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
		p, ok := x.Request.(*ports.PrewriteRequest)
		switch canCommit := x.Request.Verb() == ports.VerbCommit || ok && (p.TryOnePC || p.UseAsyncCommit); {
		case canCommit && since == 0:
			since = w.Now()
			x.OnReply(func(ports.Reply) { x.Fail(ports.CauseConnection) })
		case canCommit && w.Now() < since.Add(outage):
			holdFor(w, x, time.Millisecond, func() { x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy}) })
		}
	})
}

// TestOutageAfterLostAnswer: whichever way a transaction commits, the caller learns its outcome after an outage if
// there is time.
func TestOutageAfterLostAnswer(t *testing.T) {
	t.Parallel()
	for _, opts := range [][]app.ClientOption{nil, {app.FastCommits()}} {
		for _, keys := range []string{"a", "az"} {
			w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("m")}})
			require.NoError(t, err)
			loseCommitReply(w, 70*time.Second)
			db, _, err := embed.Tasks(w, "client", 1, opts...)
			require.NoError(t, err)
			var failure error
			done := false
			w.Go("client", func(*sim.Task) {
				ctx, cancel := embed.Context(w, 10*time.Minute)
				defer cancel()
				failure = db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
					for _, k := range keys {
						if err := tx.Put([]byte(string(k)), []byte("v")); err != nil {
							return err
						}
					}
					return nil
				})
				done = true
			})
			w.Run(w.Now().Add(time.Hour), func() bool { return done })
			require.True(t, done)
			require.NoError(t, failure, "keys %s, options %v", keys, opts)
			w.Close()
		}
	}
}

// loseFirstCommit drops the first commit of a primary key, and reports it as lost once meanwhile has returned. Later
// commits report a missing lock like stores without the field txn_lock_not_found. The result counts these reports.
func loseFirstCommit(w *sim.World, meanwhile func(*ports.CommitRequest)) (refusals *int) {
	commits, refusals := 0, new(int)
	intercept(w, "writer", ports.VerbCommit, func(x *sim.Exchange) {
		commit := x.Request.(*ports.CommitRequest)
		if !commit.IsPrimary {
			return
		}
		if commits++; commits == 1 {
			x.Drop()
			w.Go("interruption", func(*sim.Task) {
				meanwhile(commit)
				x.Fail(ports.CauseConnection)
			})
			return
		}
		x.OnReply(func(reply ports.Reply) {
			if r := reply.(*ports.CommitReply); r.Err != nil && r.Err.Kind == ports.KeyTxnLockNotFound {
				*refusals++
				*r.Err = ports.KeyError{Kind: ports.KeyRetryable, Text: "lock not found"}
			}
		})
	})
	return refusals
}

// TestRepeatedCommitIsRefused: a transaction is rolled back by another client while its commit is lost, as in a long
// election, and the store refuses the repetition with a text only. The transaction runs again within seconds.
func TestRepeatedCommitIsRefused(t *testing.T) {
	t.Parallel()
	kinds := map[string][]app.TxnOption{
		"optimistic": {app.TwoPhaseOnly()}, "pipelined": {app.Pipelined(), app.BufferSize(64 << 10)},
	}
	for name, options := range kinds {
		t.Run(name, func(t *testing.T) {
			w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("m")}})
			require.NoError(t, err)
			defer w.Close()
			other, _, err := embed.Tasks(w, "other", 1)
			require.NoError(t, err)
			ctx, cancel := embed.Context(w, time.Minute)
			defer cancel()
			refusals := loseFirstCommit(w, func(r *ports.CommitRequest) {
				_, err := other.AbortTxn(ctx, app.TxnID{StartTS: r.StartTS, Primary: r.Primary})
				require.ErrorIs(t, err, app.ErrTxnAborted)
			})
			db, _, err := embed.Tasks(w, "writer", 1, app.FastCommits())
			require.NoError(t, err)
			runs, done := 0, false
			w.Go("writer", func(*sim.Task) {
				defer func() { done = true }()
				require.NoError(t, db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
					runs++
					for i := range 100 {
						if err := tx.Put(fmt.Appendf(nil, "%c", 'A'+i), make([]byte, 1000)); err != nil {
							return err
						}
					}
					return nil
				}, options...))
			})
			require.True(t, w.Run(w.Now().Add(2*time.Second), func() bool { return done }))
			require.Equal(t, 2, runs)
			require.Equal(t, 1, *refusals)
		})
	}
}

// abortPrewrites loses the first prewrite, or only its reply if applied is set. It answers all later prewrites with an
// abort error that has the given text.
func abortPrewrites(w *sim.World, text string, applied bool) {
	const latency = 10 * time.Millisecond
	abort, sent := &ports.PrewriteReply{Errors: []ports.KeyError{{Kind: ports.KeyAbort, Text: text}}}, 0
	w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
		if sent++; sent > 1 {
			holdFor(w, x, latency, func() { x.Answer(abort) })
			return
		}
		x.OnReply(func(ports.Reply) { x.Drop() })
		if !applied {
			x.Drop()
		}
		w.After(w.Now().Add(latency), func() { x.Fail(ports.CauseConnection) })
	})
}

// TestLastingRefusalInDoubt: a prewrite that can commit is lost, and its repetitions are refused for a reason that
// stays and proves nothing. The commit asks for its outcome long before its deadline.
func TestLastingRefusalInDoubt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		text    string
		outcome app.Outcome
	}{
		{"Error(KeyTooLarge { size: 9, limit: 8 })", app.Aborted},
		// TiKV 6.5 gives no reason.
		{"Error(Txn(Error(Mvcc(Error(PessimisticLockNotFound { start_ts: TimeStamp(1), key: [107] })))))", app.Aborted},
		{"Error(Kv(Error(Timeout(5s))))", app.Committed},
	} {
		w, err := sim.New(sim.Config{})
		require.NoError(t, err)
		abortPrewrites(w, c.text, c.outcome == app.Committed)
		db, _, err := embed.Tasks(w, "client", 1, app.FastCommits())
		require.NoError(t, err)
		var told error
		task := w.Go("test", func(*sim.Task) {
			ctx, cancel := embed.Context(w, 10*time.Second)
			defer cancel()
			told = commitPut(ctx, db)
		})
		require.True(t, w.Run(w.Now().Add(time.Minute), task.Done))
		w.Close()
		require.Equal(t, c.outcome, app.OutcomeOf(told), "%s: %v", c.text, told)
	}
}

// commitPut writes a key in a transaction that is not run again.
func commitPut(ctx context.Context, db *app.Client) error {
	tx, err := db.Begin(ctx)
	if err == nil {
		err = tx.Put([]byte("k"), []byte("v"))
	}
	if err == nil {
		_, err = tx.Commit(ctx)
	}
	return err
}
