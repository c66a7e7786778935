package scenarios_test

import (
	"cmp"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// Whatever happens to a commit's replies, another client can resolve the outcome from the ID's text. The outcome does
// not change afterwards.
func TestResolveOutcomeDecidesUnknownCommits(t *testing.T) {
	t.Parallel()
	resolved := map[app.Outcome]int{}
	rapid.Check(t, func(t *rapid.T) {
		seed := rapid.Uint64().Draw(t, "seed")
		var opts []app.ClientOption
		if rapid.Bool().Draw(t, "fast") {
			opts = append(opts, app.FastCommits())
		}
		w, err := sim.New(sim.Config{Seed: seed, Splits: [][]byte{[]byte("m")}})
		require.NoError(t, err)
		defer w.Close()
		faults := injectWriteFaults(w, "writer", seed)
		faults.rate = 0.6
		writer, _, err := embed.Tasks(w, "writer", seed, opts...)
		require.NoError(t, err)
		other, _, err := embed.Tasks(w, "other", seed)
		require.NoError(t, err)
		done := false
		w.Go("writer", func(task *sim.Task) {
			defer func() { done = true }()
			for i := range 5 {
				keys := []string{fmt.Sprint("a", i), fmt.Sprint("z", i)}
				ctx, cancel := embed.Context(w, 50*time.Millisecond)
				err := writer.Update(ctx, func(_ context.Context, tx *app.Txn) error {
					return cmp.Or(tx.Put([]byte(keys[0]), []byte("v")), tx.Put([]byte(keys[1]), []byte("v")))
				})
				cancel()
				if id, ok := app.TxnIDOf(err); ok {
					outcome := resolveFromText(t, w, other, id.String())
					resolved[outcome]++
					task.Sleep(2 * time.Minute) // wait until all delayed requests have arrived
					found, err := readTwoKeys(w, other, keys)
					require.NoError(t, err)
					require.Len(t, found, map[app.Outcome]int{app.Committed: 2}[outcome], "it is %v", outcome)
				}
			}
		})
		require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return done }))
	})
	if !testing.Short() { // a short run has too few cases
		require.Greater(t, resolved[app.Committed], 5)
		require.Greater(t, resolved[app.Aborted], 5)
	}
	require.Zero(t, resolved[app.Unknown])
}

// After an ambiguous reply, a commit with enough time left queries the cluster and reports a definite outcome.
func TestCommitQueriesItsOutcomeAfterAnAmbiguousReply(t *testing.T) {
	t.Parallel()
	outcomes := map[app.Outcome]int{}
	for seed := range uint64(60) {
		w, err := sim.New(sim.Config{Seed: seed, Splits: [][]byte{[]byte("m")}})
		require.NoError(t, err)
		faults := injectWriteFaults(w, "writer", seed)
		faults.rate = 0.2
		db, _, err := embed.Tasks(w, "writer", seed, app.FastCommits())
		require.NoError(t, err)
		done := false
		w.Go("writer", func(task *sim.Task) {
			for i := range 5 {
				keys := []string{fmt.Sprint("a", i), fmt.Sprint("z", i)}
				ctx, cancel := embed.Context(w, time.Minute)
				tx, err := db.Begin(ctx)
				require.NoError(t, err)
				require.NoError(t, cmp.Or(tx.Put([]byte(keys[0]), []byte("v")), tx.Put([]byte(keys[1]), []byte("v"))))
				_, err = tx.Commit(ctx)
				cancel()
				outcome := app.OutcomeOf(err)
				outcomes[outcome]++
				faults.rate = 0
				task.Sleep(2 * time.Minute) // wait until all delayed requests have arrived
				found, err := readTwoKeys(w, db, keys)
				require.NoError(t, err)
				if outcome != app.Unknown {
					require.Len(t, found, map[app.Outcome]int{app.Committed: 2}[outcome], "it is %v", outcome)
				}
				faults.rate = 0.2
			}
			done = true
		})
		require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return done }))
		w.Close()
	}
	require.Greater(t, outcomes[app.Committed], 200)
	require.Zero(t, outcomes[app.Unknown], "%v", outcomes)
}

// resolveFromText resolves the outcome of the transaction whose ID has the given text.
func resolveFromText(t rapid.TB, w *sim.World, db *app.Client, text string) app.Outcome {
	ctx, cancel := embed.Context(w, time.Minute)
	defer cancel()
	id, err := app.ParseTxnID(text)
	require.NoError(t, err)
	begin := w.Now()
	commit, err := db.ResolveOutcome(ctx, id)
	require.Less(t, w.Now().Sub(begin), 25*time.Second)
	if err == nil {
		require.Greater(t, commit.TS, id.StartTS)
	}
	return app.OutcomeOf(err)
}

// readTwoKeys reads keys[0] and keys[1] in a new snapshot.
func readTwoKeys(w *sim.World, db *app.Client, keys []string) (app.Pairs, error) {
	ctx, cancel := embed.Context(w, time.Minute)
	defer cancel()
	s, err := db.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	return s.BatchGet(ctx, [][]byte{[]byte(keys[0]), []byte(keys[1])})
}

// An application saves a transaction's ID before the commit. It can resolve the outcome wherever the process crashed,
// even if the write of the primary key was undone by a savepoint.
func TestSavedTxnIDResolvesTheOutcomeAfterACrash(t *testing.T) {
	t.Parallel()
	resolved := map[app.Outcome]int{}
	rapid.Check(t, func(t *rapid.T) {
		seed, after := rapid.Uint64().Draw(t, "seed"), rapid.IntRange(0, 10_000).Draw(t, "µs")
		fast, undone := rapid.Bool().Draw(t, "fast"), rapid.Bool().Draw(t, "undone")
		w, err := sim.New(sim.Config{Seed: seed, Splits: [][]byte{[]byte("m")}})
		require.NoError(t, err)
		defer w.Close()
		var opts []app.ClientOption
		if fast {
			opts = append(opts, app.FastCommits())
		}
		writer, process, err := embed.Tasks(w, "writer", seed, opts...)
		require.NoError(t, err)
		other, _, err := embed.Tasks(w, "other", seed)
		require.NoError(t, err)
		var id string
		w.Go("writer", func(task *sim.Task) {
			ctx, cancel := embed.Context(w, time.Minute)
			defer cancel()
			tx, err := writer.Begin(ctx)
			require.NoError(t, err)
			_, err = tx.ID()
			require.ErrorIs(t, err, app.ErrMisuse)
			begin := tx.Savepoint()
			require.NoError(t, tx.Put([]byte("a"), []byte("v")))
			name, err := tx.ID()
			require.NoError(t, err)
			if undone {
				require.NoError(t, begin.Rollback())
			}
			require.NoError(t, cmp.Or(tx.Put([]byte("b"), []byte("v")), tx.Put([]byte("z"), []byte("v"))))
			again, err := tx.ID()
			require.NoError(t, err)
			require.Equal(t, name, again)
			id = name.String()
			w.After(w.Now().Add(time.Duration(after)*time.Microsecond), process.Crash)
			_, _ = tx.Commit(ctx)
		})
		done := false
		w.Go("other", func(task *sim.Task) {
			task.Sleep(time.Second)
			outcome := resolveFromText(t, w, other, id)
			resolved[outcome]++
			found, err := readTwoKeys(w, other, []string{"b", "z"})
			require.NoError(t, err)
			require.Len(t, found, map[app.Outcome]int{app.Committed: 2}[outcome], "it is %v", outcome)
			done = true
		})
		require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return done }))
	})
	if !testing.Short() { // a short run has too few cases
		require.Greater(t, resolved[app.Committed], 5)
		require.Greater(t, resolved[app.Aborted], 5)
	}
}

func TestFailedResolveOutcomeIsUnknown(t *testing.T) {
	t.Parallel()
	db, _ := openWall(t, sim.Config{})
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	raw, _ := openWall(t, sim.Config{RawKeys: true})
	require.NoError(t, raw.Raw().Put(t.Context(), []byte("k"), []byte("v")))
	closed, _ := openWall(t, sim.Config{})
	require.NoError(t, closed.Close(t.Context()))
	now, err := db.Timestamp(t.Context())
	require.NoError(t, err)
	id := app.TxnID{StartTS: now, Primary: []byte("k")}
	var none context.Context
	for name, ask := range map[string]func() error{
		"context": func() error { _, err := db.ResolveOutcome(ended, id); return err },
		"none":    func() error { _, err := db.ResolveOutcome(none, id); return err },
		"raw":     func() error { _, err := raw.ResolveOutcome(t.Context(), id); return err },
		"closed":  func() error { _, err := closed.ResolveOutcome(t.Context(), id); return err },
		"key":     func() error { _, err := db.ResolveOutcome(t.Context(), app.TxnID{StartTS: now}); return err },
		"future": func() error {
			_, err := db.ResolveOutcome(t.Context(), app.TxnID{StartTS: now + 1<<40, Primary: id.Primary})
			return err
		},
		"text": func() error { _, err := app.ParseTxnID("1-x"); return err },
	} {
		err := ask()
		require.Error(t, err, name)
		require.Equal(t, app.Unknown, app.OutcomeOf(err), name)
		require.False(t, app.Retryable(err), name)
	}
}

// A loop that calls ResolveOutcome while TxnIDOf returns an ID ends once the outcome is known.
func TestOnlyUnknownOutcomesHaveATxnID(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		w.Script("lose-request verb=Commit times=1000")
		short, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		err := db.Update(short, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("k"), b("v")) })
		id, unknown := tikvx.TxnIDOf(err)
		require.True(w, unknown)
		for _, ask := range []func(context.Context, tikvx.TxnID) (tikvx.Commit, error){db.ResolveOutcome, db.AbortTxn} {
			_, err = ask(w.Context(), id)
			require.Equal(w, tikvx.Aborted, tikvx.OutcomeOf(err))
			_, unknown = tikvx.TxnIDOf(err)
			require.False(w, unknown)
		}
	})
}

// The commit itself finds that it was rolled back, so its error has no TxnID.
func TestCommitThatLearnsItsAbortHasNoTxnID(t *testing.T) {
	t.Parallel()
	_, err := commitIntercepted(t, func(x *sim.Exchange) {
		if x.Request.Verb() == ports.VerbPrewrite {
			x.AnswerMalformed() // the store never sees the prewrite, but the client cannot know that
		}
	})
	require.ErrorIs(t, err, tikvx.ErrTxnAborted)
	_, unknown := tikvx.TxnIDOf(err)
	require.False(t, unknown)
}

// A commit with an unknown outcome does not retry a rejected CheckTxnStatus until its deadline.
func TestRejectedStatusCheckIsNotRetriedForLong(t *testing.T) {
	t.Parallel()
	rejection := &ports.CheckTxnStatusReply{Err: &ports.KeyError{Kind: ports.KeyAbort}}
	for name, answerStatus := range map[string]func(*sim.Exchange){
		"rejected":  func(x *sim.Exchange) { x.Answer(rejection) },
		"malformed": (*sim.Exchange).AnswerMalformed,
	} {
		t.Run(name, func(t *testing.T) {
			took, err := commitIntercepted(t, func(x *sim.Exchange) {
				x.OnReply(func(reply ports.Reply) {
					switch reply.(type) {
					case *ports.PrewriteReply:
						x.AnswerMalformed() // the outcome of the one-phase commit is now unknown
					case *ports.CheckTxnStatusReply:
						answerStatus(x)
					}
				})
			})
			require.Equal(t, tikvx.Unknown, tikvx.OutcomeOf(err))
			require.Less(t, took, 2*time.Second)
			_, unknown := tikvx.TxnIDOf(err)
			require.True(t, unknown)
		})
	}
}

// commitIntercepted commits one key with fast commits, while f intercepts all requests.
func commitIntercepted(t *testing.T, f func(*sim.Exchange)) (took time.Duration, err error) {
	t.Helper()
	runOnWall(t, sim.Config{}, func(t *testing.T, wall *sim.Wall, _ *tikvx.Client) {
		wall.Do(func(w *sim.World) { w.Intercept(ports.VerbNone, f) })
		db, failed := embed.Client(wall, "fast", app.FastCommits())
		require.NoError(t, failed)
		tx, failed := db.Begin(t.Context())
		require.NoError(t, failed)
		require.NoError(t, tx.Put(b("k"), b("v")))
		begin := time.Now()
		_, err = tx.Commit(t.Context())
		took = time.Since(begin)
		require.NoError(t, db.Close(t.Context()))
	})
	return took, err
}

// AbortTxn rolls back a live transaction immediately, and its commit reports Aborted. A committed transaction stays
// committed.
func TestAbortTxnRollsBackOnlyUncommittedTransactions(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		for _, opts := range [][]app.TxnOption{nil, {app.Pessimistic()}} {
			tx, err := db.Begin(ctx, opts...)
			require.NoError(t, err)
			if opts != nil {
				_, err = tx.Lock(ctx, [][]byte{[]byte("k")})
				require.NoError(t, err)
			}
			require.NoError(t, tx.Put([]byte("k"), []byte("v")))
			id, err := tx.ID()
			require.NoError(t, err)
			begin := w.Now()
			_, err = db.AbortTxn(ctx, id)
			require.ErrorIs(t, err, app.ErrTxnAborted)
			require.Equal(t, app.Aborted, app.OutcomeOf(err))
			require.Less(t, w.Now().Sub(begin), time.Second)
			_, err = tx.Commit(ctx)
			require.Error(t, err)
			require.Equal(t, app.Aborted, app.OutcomeOf(err))
			require.Empty(t, w.Locks())
		}
		tx, err := db.Begin(ctx)
		require.NoError(t, err)
		require.NoError(t, tx.Put([]byte("k"), []byte("v")))
		id, err := tx.ID()
		require.NoError(t, err)
		commit, err := tx.Commit(ctx)
		require.NoError(t, err)
		found, err := db.AbortTxn(ctx, id)
		require.NoError(t, err)
		require.Equal(t, commit.TS, found.TS)
	})
}

// The prewrite's reply is lost, and its retry is rejected. The commit must query its outcome, also in a keyspace.
func TestCommitQueriesItsOutcomeInAKeyspace(t *testing.T) {
	t.Parallel()
	withKeyspaceTxn(t, nil, func(ctx context.Context, tx *app.Txn, _ *sim.Task, w *sim.World) {
		tooLarge := ports.ReplyHeader{Fault: &ports.RegionFault{Kind: ports.FaultRaftEntryTooLarge}}
		prewrites := answerNth(w, 2, &ports.PrewriteReply{ReplyHeader: tooLarge})
		require.NoError(t, w.Script("lose-reply verb=Prewrite"))
		_, err := tx.Commit(ctx)
		require.NoError(t, err)
		require.Equal(t, 2, *prewrites)
	})
}
