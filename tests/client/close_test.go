package client_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
)

// closeTimeout is the default timeout of the clients that these tests close.
const closeTimeout = time.Second

// timedClose closes a client under a context without a deadline.
func timedClose(w *simtest.World, db *tikvx.Client) (time.Duration, error) {
	begin := time.Now()
	err := db.Close(w.Context())
	return time.Since(begin), err
}

func TestCloseGivesUpCleanupWithoutProgress(t *testing.T) {
	for _, fault := range []string{"lose-request", "busy"} {
		t.Run(fault, func(t *testing.T) {
			run(t, sim.Config{Splits: [][]byte{b("m")}}, func(w *simtest.World, _ *tikvx.Client) {
				db := w.Client("closed", tikvx.WithDefaultTimeout(closeTimeout))
				w.Script(fault + " verb=Commit nth=2 times=1000")
				w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) error {
					return putAll(tx, [][]byte{b("a"), b("secret")})
				}))
				took, err := timedClose(w, db)
				require.Equal(w, closeTimeout, took)
				require.ErrorIs(w, err, tikvx.ErrUnavailable)
				require.ErrorContains(w, err, "no progress for 1s; gave up txn.Commit")
				require.NotContains(w, err.Error(), "secret")
			})
		})
	}
}

func TestCloseWaitsForCleanupThatMakesProgress(t *testing.T) {
	keys := make([][]byte, 200)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "k%03d", i)
	}
	run(t, sim.Config{Splits: keys[1:]}, func(w *simtest.World, _ *tikvx.Client) {
		const timeout = 8 * time.Millisecond
		knobs := sm.DefaultKnobs()
		knobs.Workers = 1
		db := w.Client("closed", tikvx.WithDefaultTimeout(timeout), app.WithKnobs(knobs))
		ctx, cancel := context.WithTimeout(w.Context(), time.Minute)
		defer cancel()
		w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return putAll(tx, keys) }))
		took, err := timedClose(w, db)
		w.NoErr(err)
		require.Greater(w, took, 2*timeout)
		var locks int
		w.Do(func(world *sim.World) { locks = len(world.Locks()) })
		require.Zero(w, locks)
	})
}

func TestCloseWaitsForCallsWithinTheirLimits(t *testing.T) {
	const limit = 30 * closeTimeout
	for name, c := range map[string]struct {
		script string
		opts   []tikvx.TxnOption
		want   tikvx.Outcome
	}{
		"without answers": {script: "lose-request verb=Commit times=1000", want: tikvx.Unknown},
		"in a callback": {want: tikvx.Committed, opts: []tikvx.TxnOption{tikvx.CheckCommitTS(func(tikvx.Timestamp) bool {
			time.Sleep(limit / 2)
			return true
		})}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, _ *tikvx.Client) {
				db := w.Client("closed", tikvx.WithDefaultTimeout(closeTimeout))
				w.Script(c.script)
				w.Go("writer", func(ctx context.Context) error {
					ctx, cancel := context.WithTimeout(ctx, limit)
					defer cancel()
					err := db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("k"), b("v")) }, c.opts...)
					require.NotErrorIs(w, err, tikvx.ErrClosed)
					require.Equal(w, c.want, tikvx.OutcomeOf(err))
					return nil
				})
				time.Sleep(closeTimeout)
				took, _ := timedClose(w, db) // what the call leaves behind may be given up
				require.Greater(w, took, limit/3)
			})
		})
	}
}

func TestStuckRunNamesTheOperations(t *testing.T) {
	result := simtest.Try(t, sim.Config{}, 0, func(w *simtest.World, db *tikvx.Client) {
		holder, err := w.Client("holder").Begin(w.Context(), tikvx.Pessimistic())
		w.NoErr(err)
		_, err = holder.Lock(w.Context(), [][]byte{b("k")})
		w.NoErr(err)
		w.Go("writer", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, time.Hour)
			defer cancel()
			return db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
				_, err := tx.Lock(ctx, [][]byte{b("k")}, tikvx.WaitUpTo(time.Hour))
				return err
			}, tikvx.Pessimistic())
		})
	})
	require.Len(t, result.Failures, 1)
	f := result.Failures[0]
	require.Equal(t, "stuck", f.Kind)
	require.Contains(t, f.Text, "\nclient has not finished: txn.Acquire locking")
	require.Contains(t, f.Text, "\nholder has not finished: txn.KeepAlive")
}
