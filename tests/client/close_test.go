package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

// closeAfterCommit commits a primary and three secondary keys, each in its own region, and then closes the client with
// a context without a deadline. The nth request that commits a secondary key, counted from 1, is answered after
// delay(nth), even beyond its deadline.
func closeAfterCommit(
	t *testing.T, delay func(nth int) time.Duration, timeout time.Duration,
) (took time.Duration, err error) {
	t.Helper()
	keys, commits := [][]byte{b("a"), b("secret1"), b("secret2"), b("secret3")}, 0
	runOnWall(t, sim.Config{Splits: keys[1:]}, func(t *testing.T, wall *sim.Wall, _ *tikvx.Client) {
		wall.Do(func(w *sim.World) {
			w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
				if string(x.Request.(*ports.CommitRequest).Keys[0]) != "a" {
					commits++
					x.IgnoreDeadline()
					x.Hold()
					w.After(w.Now().Add(delay(commits)), func() { x.Answer(&ports.CommitReply{}) })
				}
			})
		})
		db, failed := embed.Client(wall, "closing", tikvx.WithDefaultTimeout(timeout))
		require.NoError(t, failed)
		require.NoError(t, db.Update(t.Context(), func(_ context.Context, tx *tikvx.Txn) error { return putAll(tx, keys) }))
		begin := time.Now()
		err = db.Close(t.Context())
		took = time.Since(begin)
	})
	return took, err
}

func TestCloseGivesUpCleanupWithoutProgress(t *testing.T) {
	for timeout, want := range map[time.Duration]time.Duration{
		time.Second: tikvx.DefaultTimeout, tikvx.DefaultTimeout: tikvx.DefaultTimeout, time.Hour: time.Hour,
	} {
		never := func(int) time.Duration { return 24 * time.Hour }
		took, err := closeAfterCommit(t, never, timeout)
		require.Equal(t, want, took)
		require.ErrorIs(t, err, tikvx.ErrUnavailable)
		require.ErrorContains(t, err, "no progress for "+want.String()+"; gave up txn.Commit")
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestCloseWaitsForCleanupThatMakesProgress(t *testing.T) {
	const gap = tikvx.DefaultTimeout - time.Second
	delay := func(nth int) time.Duration { return time.Duration(nth) * gap }
	took, err := closeAfterCommit(t, delay, tikvx.DefaultTimeout)
	require.NoError(t, err)
	require.Equal(t, 3*gap, took)
}

func TestCloseWaitsForCallsWithinTheirLimits(t *testing.T) {
	const limit = 10 * tikvx.DefaultTimeout
	slowCheck := tikvx.CheckCommitTS(func(tikvx.Timestamp) bool {
		time.Sleep(limit / 2)
		return false
	})
	for name, c := range map[string]struct {
		script string
		opts   []tikvx.TxnOption
		want   error
	}{
		"without answers": {script: "lose-request verb=Prewrite times=1000", want: context.DeadlineExceeded},
		"in a callback":   {opts: []tikvx.TxnOption{slowCheck}, want: tikvx.ErrAssertion},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				w.Script(c.script)
				w.Go("writer", func(ctx context.Context) error {
					ctx, cancel := context.WithTimeout(ctx, limit)
					defer cancel()
					put := func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("k"), b("v")) }
					require.ErrorIs(w, db.Update(ctx, put, c.opts...), c.want)
					return nil
				})
				time.Sleep(time.Second)
				begin := time.Now()
				w.NoErr(db.Close(w.Context()))
				require.Greater(w, time.Since(begin), limit/3)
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
