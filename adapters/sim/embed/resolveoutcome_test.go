package embed_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// TestResolveOutcome: whatever happens to the answers of a commit, its outcome can be found out afterwards, also by
// another client that has only the text of its ID; and it stays so.
func TestResolveOutcome(t *testing.T) {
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
					return firstError(tx.Put([]byte(keys[0]), []byte("v")), tx.Put([]byte(keys[1]), []byte("v")))
				})
				cancel()
				if id, ok := app.TxnIDOf(err); ok {
					outcome := resolve(t, w, other, id.String())
					resolved[outcome]++
					task.Sleep(2 * time.Minute) // until no request is late any more
					found, err := pairs(w, other, keys)
					require.NoError(t, err)
					require.Len(t, found, map[app.Outcome]int{app.Committed: 2}[outcome], "it is %v", outcome)
				}
			}
		})
		require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return done }))
	})
	require.Greater(t, resolved[app.Committed], 5)
	require.Greater(t, resolved[app.Aborted], 5)
	require.Zero(t, resolved[app.Unknown])
}

// TestCommitAsksForItsOutcome: a commit whose answer says nothing asks the cluster, if its caller has time, so that
// it can report what has become of it.
func TestCommitAsksForItsOutcome(t *testing.T) {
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
				require.NoError(t, firstError(tx.Put([]byte(keys[0]), []byte("v")), tx.Put([]byte(keys[1]), []byte("v"))))
				_, err = tx.Commit(ctx)
				cancel()
				outcome := app.OutcomeOf(err)
				outcomes[outcome]++
				faults.rate = 0
				task.Sleep(2 * time.Minute) // until no request is late any more
				found, err := pairs(w, db, keys)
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

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// resolve finds out what became of a transaction.
func resolve(t rapid.TB, w *sim.World, db *app.Client, text string) app.Outcome {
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

// pairs reads keys.
func pairs(w *sim.World, db *app.Client, keys []string) (app.Pairs, error) {
	ctx, cancel := embed.Context(w, time.Minute)
	defer cancel()
	s, err := db.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	return s.BatchGet(ctx, [][]byte{[]byte(keys[0]), []byte(keys[1])})
}

// TestOutcomeAfterCrash: an application that has stored the ID of a transaction before its commit learns its outcome,
// wherever the process has stopped, and whatever was undone before.
func TestOutcomeAfterCrash(t *testing.T) {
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
			require.NoError(t, firstError(tx.Put([]byte("b"), []byte("v")), tx.Put([]byte("z"), []byte("v"))))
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
			outcome := resolve(t, w, other, id)
			resolved[outcome]++
			found, err := pairs(w, other, []string{"b", "z"})
			require.NoError(t, err)
			require.Len(t, found, map[app.Outcome]int{app.Committed: 2}[outcome], "it is %v", outcome)
			done = true
		})
		require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return done }))
	})
	require.Greater(t, resolved[app.Committed], 5)
	require.Greater(t, resolved[app.Aborted], 5)
}

// TestUnansweredQuestionIsNoAnswer: what cannot be asked leaves the outcome of the transaction unknown.
func TestUnansweredQuestionIsNoAnswer(t *testing.T) {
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
