package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/drive"
	"github.com/tikvx/tikvx/ports"
)

// An Update locks a key and then commits or rolls back. The client is closed when the Update starts an operation; the
// test tries each operation in turn.
func TestCloseAtAnyStepLeavesNoLocks(t *testing.T) {
	t.Parallel()
	for _, commits := range []bool{true, false} {
		at := int32(1)
		for more := true; more; at++ {
			synctest.Test(t, func(t *testing.T) { more = closeAtStep(t, commits, at) })
		}
		require.Greater(t, at, int32(5))
	}
}

// closeAtStep closes the client when the Update starts the operation with the number given by at. It returns false if
// the Update has fewer operations.
func closeAtStep(t *testing.T, commits bool, at int32) bool {
	_, wall := openWall(t, sim.Config{})
	var db *app.Client
	var begun atomic.Bool
	var steps atomic.Int32
	closed := make(chan error, 1)
	enter := func() {
		if begun.Load() && steps.Add(1) == at {
			go func() { closed <- db.Close(context.Background()) }()
			synctest.Wait() // Close has returned, or is waiting for this call
		}
	}
	db, err := embed.Client(wall, "closed", app.WithHost(drive.Host{Enter: enter}))
	require.NoError(t, err)
	require.NoError(t, db.Ping(t.Context()))
	begun.Store(true)
	errAbort := errors.New("enough")
	err = db.Update(t.Context(), func(ctx context.Context, tx *app.Txn) error {
		if _, err := tx.Lock(ctx, [][]byte{[]byte("k")}); err != nil || commits {
			return err
		}
		return errAbort
	}, app.Pessimistic())
	if at > steps.Load() {
		require.NoError(t, db.Close(t.Context()))
		return false
	}
	if err != nil && !errors.Is(err, errAbort) {
		require.ErrorIs(t, err, app.ErrClosed)
	}
	require.NoError(t, <-closed)
	wall.Do(func(w *sim.World) { require.Empty(t, w.Locks(), "closed at step %d", at) })
	return true
}

func TestCloseReleasesLocks(t *testing.T) {
	t.Parallel()
	for _, held := range []time.Duration{100 * time.Millisecond, time.Minute} {
		runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
			h.run(func(ctx context.Context, task *sim.Task) {
				err := h.holder.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					if _, err := tx.Lock(ctx, [][]byte{[]byte("k")}); err != nil {
						return err
					}
					task.Sleep(2 * held)
					return tx.Put([]byte("k"), []byte("v"))
				}, app.Pessimistic())
				if !errors.Is(err, app.ErrClosed) {
					h.failure = fmt.Errorf("the update has returned %w", err)
				}
			})
			h.task.Sleep(held)
			return errors.Join(h.holder.Close(ctx), h.free(ctx, "k"))
		})
	}
}

// A call that waits for a lock of another transaction in the same client does not delay Close.
func TestLocalLockWaitersDoNotDelayClose(t *testing.T) {
	t.Parallel()
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		if _, err := beginAndLock(ctx, h.holder, "k"); err != nil {
			return err
		}
		for range 3 {
			h.run(func(ctx context.Context, _ *sim.Task) {
				err := h.holder.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					_, err := tx.Lock(ctx, [][]byte{[]byte("k")})
					return err
				}, app.Pessimistic())
				if err != nil && !errors.Is(err, app.ErrClosed) {
					h.failure = errors.Join(h.failure, err)
				}
			})
		}
		h.task.Sleep(10 * time.Second)
		begin := h.w.Now()
		err := h.holder.Close(ctx)
		if took := h.w.Now().Sub(begin); took > time.Second {
			err = errors.Join(err, fmt.Errorf("it took %v to close the client", took))
		}
		return errors.Join(err, h.free(ctx, "k"))
	})
}

// A call that waits for another client's lock fails with ErrClosed when its own client is closed.
func TestCloseCancelsLockWaits(t *testing.T) {
	t.Parallel()
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		awaited, err := beginAndLock(ctx, h.other, "k")
		if err != nil {
			return err
		}
		for range 3 {
			h.run(func(ctx context.Context, _ *sim.Task) {
				err := h.holder.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					return lock(ctx, tx, "k")
				}, app.Pessimistic())
				if !errors.Is(err, app.ErrClosed) {
					h.failure = errors.Join(h.failure, fmt.Errorf("the call has returned %w", err))
				}
			})
		}
		h.task.Sleep(5 * time.Second)
		begin := h.w.Now()
		err = h.holder.Close(ctx)
		if took := h.w.Now().Sub(begin); took > time.Second {
			err = errors.Join(err, fmt.Errorf("it took %v to close the client", took))
		}
		return errors.Join(err, awaited.Rollback(ctx), h.free(ctx, "k"))
	})
}

// When stores do not respond, Close takes no longer for six transactions with locks than for one such transaction.
func TestCloseRollsBackTransactionsConcurrently(t *testing.T) {
	t.Parallel()
	took := map[int]time.Duration{}
	for _, pipelined := range []bool{true, false} {
		for _, n := range []int{1, 6} {
			runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
				for i := range n {
					kind := app.Pessimistic()
					if pipelined {
						kind = app.Pipelined()
					}
					tx, err := h.holder.Begin(ctx, kind)
					if err != nil {
						return err
					}
					key := fmt.Appendf(nil, "k%d", i)
					if pipelined {
						err = errors.Join(tx.Put(key, key), tx.Flush(ctx))
					} else {
						err = lock(ctx, tx, string(key))
					}
					if err != nil {
						return err
					}
				}
				for _, s := range h.w.Stores() {
					h.w.Hang(s.ID)
				}
				begin := h.w.Now()
				err := h.holder.Close(ctx)
				took[n] = h.w.Now().Sub(begin)
				return err
			})
		}
		require.Less(t, took[6], took[1]+time.Second, "pipelined: %v", pipelined)
	}
}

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
	t.Parallel()
	for timeout, want := range map[time.Duration]time.Duration{
		time.Second: tikvx.DefaultTimeout, tikvx.DefaultTimeout: tikvx.DefaultTimeout, time.Hour: time.Hour,
	} {
		never := func(int) time.Duration { return 24 * time.Hour }
		took, err := closeAfterCommit(t, never, timeout)
		require.Equal(t, want, took)
		require.ErrorIs(t, err, tikvx.ErrUnavailable)
		require.ErrorContains(t, err, "no progress for "+want.String()+"; gave up txn.Commit")
		require.NotContains(t, err.Error(), "secret")
		require.False(t, tikvx.Retryable(err))
	}
}

func TestCloseThatTimesOutIsNotRetryable(t *testing.T) {
	t.Parallel()
	runOnWall(t, sim.Config{}, func(t *testing.T, wall *sim.Wall, _ *tikvx.Client) {
		wall.Do(func(w *sim.World) { w.Intercept(ports.VerbGet, func(x *sim.Exchange) { x.Delay(time.Minute) }) })
		closing, err := embed.Client(wall, "closing")
		require.NoError(t, err)
		read := make(chan error)
		go func() { read <- errorOf(closing.Get(t.Context(), b("k"))) }()
		time.Sleep(time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err = closing.Close(ctx)
		require.ErrorIs(t, err, tikvx.ErrUnavailable)
		require.False(t, tikvx.Retryable(err))
		require.ErrorIs(t, <-read, tikvx.ErrClosed)
	})
}

func TestCloseWaitsForCleanupThatMakesProgress(t *testing.T) {
	t.Parallel()
	const gap = tikvx.DefaultTimeout - time.Second
	delay := func(nth int) time.Duration { return time.Duration(nth) * gap }
	took, err := closeAfterCommit(t, delay, tikvx.DefaultTimeout)
	require.NoError(t, err)
	require.Equal(t, 3*gap, took)
}

func TestCloseWaitsForCallsWithinTheirLimits(t *testing.T) {
	t.Parallel()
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
	t.Parallel()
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

// A call that is waiting for PD fails with ErrClosed.
func TestCloseCancelsRequestsToPD(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(_ context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		w.SilencePD(time.Hour)
		ended := false
		w.Go("caller", func(*sim.Task) {
			ctx, cancel := embed.Context(w, time.Minute)
			defer cancel()
			_, err := db.Admin().GCState(ctx)
			require.ErrorIs(t, err, app.ErrClosed)
			ended = true
		})
		task.Sleep(time.Second)
		ctx, cancel := embed.Context(w, time.Second)
		defer cancel()
		require.NoError(t, db.Close(ctx))
		task.Sleep(time.Second)
		require.True(t, ended)
	})
}
