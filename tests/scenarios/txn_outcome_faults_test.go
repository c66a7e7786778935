package scenarios_test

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

// writeFaultSeeds is the number of seeds for the tests that inject write faults.
const writeFaultSeeds = 25

// Under injected faults, a transaction that is reported as committed is applied exactly once. A transaction that is
// reported as aborted is never applied.
func TestCommitOutcomesAreCorrectUnderFaults(t *testing.T) {
	t.Parallel()
	counts := map[app.Outcome]int{}
	for seed := range uint64(writeFaultSeeds) {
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
					counts[outcomes[id]]++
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
			checkOutcomes(ctx, t, clients[0], outcomes, counted)
			for _, db := range clients {
				require.NoError(t, db.Close(ctx))
			}
			running--
		})
		w.Run(w.Now().Add(5*time.Minute), nil)
		require.Equal(t, -1, running)
		w.Close()
	}
	require.Len(t, counts, 3, "each outcome is met")
}

// checkOutcomes compares the cluster's data with the reported outcomes. Each transaction writes one pair whose value is
// the transaction's name. The transactions in counted also increment "n".
func checkOutcomes(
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

// The commit's reply is lost, and the stores are then busy for 70 s. In every commit mode, a caller with a long enough
// deadline gets the outcome.
func TestCommitSucceedsAfterALostReplyAndAnOutage(t *testing.T) {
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

// loseFirstCommit drops the first commit of a primary key, calls the function meanwhile, and then reports the request
// as lost. Later commits get the missing-lock error of a store that lacks the field txn_lock_not_found. The result
// counts these errors.
func loseFirstCommit(w *sim.World, meanwhile func(*ports.CommitRequest)) (rejections *int) {
	commits, rejections := 0, new(int)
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
				*rejections++
				*r.Err = ports.KeyError{Kind: ports.KeyRetryable, Text: "lock not found"}
			}
		})
	})
	return rejections
}

// A Commit request is lost, as in a long election, and another client rolls the transaction back. The store rejects the
// retry with only a message. Update must retry the transaction within seconds.
func TestUpdateRetriesWhenARetriedCommitFindsNoLock(t *testing.T) {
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
			rejections := loseFirstCommit(w, func(r *ports.CommitRequest) {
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
			require.Equal(t, 1, *rejections)
		})
	}
}

// abortPrewrites loses the first prewrite. If applied is set, it loses only that prewrite's reply. It answers all later
// prewrites with an abort error that has the given text.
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

// A prewrite that can commit is lost. Its retries fail with a persistent error that does not prove an abort. The commit
// must query its outcome long before its deadline.
func TestCommitQueriesItsOutcomeAfterPersistentErrors(t *testing.T) {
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
		var commitErr error
		task := w.Go("test", func(*sim.Task) {
			ctx, cancel := embed.Context(w, 10*time.Second)
			defer cancel()
			commitErr = commitPut(ctx, db)
		})
		require.True(t, w.Run(w.Now().Add(time.Minute), task.Done))
		w.Close()
		require.Equal(t, c.outcome, app.OutcomeOf(commitErr), "%s: %v", c.text, commitErr)
	}
}

// commitPut writes a key in a transaction without retries.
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
