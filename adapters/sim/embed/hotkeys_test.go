package embed_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// hotKeys runs tasks for two seconds that write two of twenty keys in four regions, and returns the number of commits
// and the locks that are left a second later.
func hotKeys(t *testing.T, patience time.Duration, opts ...app.TxnOption) (int, int) {
	w, err := sim.New(sim.Config{Splits: [][]byte{[]byte("k05"), []byte("k10"), []byte("k15")}})
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "client", 1, app.FastCommits())
	require.NoError(t, err)
	end, commits, left := w.Now().Add(2*time.Second), 0, 20
	for i := range left {
		random := rand.New(rand.NewPCG(uint64(i), 0))
		w.Go(fmt.Sprint(i), func(task *sim.Task) {
			defer func() { left-- }()
			for w.Now() < end {
				ctx, cancel := embed.Context(w, patience)
				err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					for range 2 {
						if err := tx.Put(fmt.Appendf(nil, "k%02d", random.IntN(20)), []byte("v")); err != nil {
							return err
						}
					}
					return nil
				}, opts...)
				cancel()
				if err == nil {
					commits++
				}
				task.Sleep(5 * time.Millisecond)
			}
		})
	}
	require.True(t, w.Run(w.Now().Add(time.Minute), func() bool { return left == 0 }))
	w.Run(w.Now().Add(time.Second), func() bool { return false })
	return commits, len(w.Locks())
}

// TestWritersOfHotKeys: commits that wait for locks, and hold others meanwhile, do not hold each other up for long.
func TestWritersOfHotKeys(t *testing.T) {
	commits, _ := hotKeys(t, time.Minute)
	require.Greater(t, commits, 400)
}

// TestShortDeadlines: a commit whose caller leaves at its deadline leaves no lock behind, as after a cancel.
func TestShortDeadlines(t *testing.T) {
	for _, opts := range [][]app.TxnOption{nil, {app.TwoPhaseOnly()}, {app.Pessimistic()}} {
		commits, left := hotKeys(t, 10*time.Millisecond, opts...)
		require.Zero(t, left, "%v", opts)
		require.Greater(t, commits, 400, "%v", opts)
	}
}

// TestDeleteRangeWithHotKey: a key that others lock and change all the time does not hold up the deletion of its range.
func TestDeleteRangeWithHotKey(t *testing.T) {
	w, err := sim.New(sim.Config{})
	require.NoError(t, err)
	defer w.Close()
	db, _, err := embed.Tasks(w, "client", 1)
	require.NoError(t, err)
	end, took, left := w.Now().Add(10*time.Second), time.Duration(0), 4
	var failure error
	for i := range left {
		w.Go(fmt.Sprint(i), func(task *sim.Task) {
			defer func() { left-- }()
			ctx, cancel := embed.Context(w, time.Minute)
			defer cancel()
			if i == 3 {
				task.Sleep(time.Second)
				begin := w.Now()
				_, failure = db.DeleteRange(ctx, app.KeyRange{})
				took = w.Now().Sub(begin)
				return
			}
			for w.Now() < end {
				_ = db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					if _, err := tx.Lock(ctx, [][]byte{[]byte("hot")}); err != nil {
						return err
					}
					task.Sleep(5 * time.Millisecond)
					return tx.Put([]byte("hot"), []byte("v"))
				}, app.Pessimistic())
			}
		})
	}
	require.True(t, w.Run(w.Now().Add(time.Hour), func() bool { return left == 0 }))
	require.NoError(t, failure)
	require.Less(t, took, time.Second)
}

// TestDeleteRangeWaitsLong: after a conflict a deletion locks its keys. If that takes so long that it has to hold
// garbage collection back, it succeeds without an internal error and leaves no barrier.
func TestDeleteRangeWaitsLong(t *testing.T) {
	alone(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		for _, key := range []string{"a", "b", "c", "d"} { // after a conflict a batch has half of the keys
			require.NoError(t, put(ctx, db, key, "1"))
		}
		lock := func(key string) *app.Txn {
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(t, err)
			_, err = tx.Lock(ctx, [][]byte{[]byte(key)})
			require.NoError(t, err)
			require.NoError(t, tx.Put([]byte(key), []byte("2")))
			return tx
		}
		var log strings.Builder
		other, _, err := embed.Tasks(w, "deleter", 2, app.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		require.NoError(t, err)
		first, second, failure := lock("a"), lock("b"), errors.New("not ended")
		w.Go("deletion", func(*sim.Task) {
			ctx, cancel := embed.Context(w, time.Hour)
			defer cancel()
			_, failure = other.DeleteRange(ctx, app.KeyRange{})
		})
		task.Sleep(time.Second)
		_, err = first.Commit(ctx)
		require.NoError(t, err)
		task.Sleep(3 * time.Minute)
		require.NoError(t, second.Rollback(ctx))
		task.Sleep(time.Minute)
		require.NoError(t, failure)
		require.Empty(t, log.String())
		require.Empty(t, barriersOf(ctx, t, db))
	})
}
