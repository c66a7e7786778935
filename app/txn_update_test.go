package app

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// Concurrent increments of one key conflict, and Update retries them until none is lost.
func TestUpdateRetriesConflicts(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		const workers, each = 4, 10
		runs := make(chan int)
		errs := make(chan error)
		increment := func(ctx context.Context, tx *Txn) error {
			runs <- 1
			v, err := tx.Get(ctx, b("n"))
			if err != nil && !errors.Is(err, ErrNotFound) {
				return err
			}
			return tx.Put(b("n"), append(v, '+'))
		}
		for range workers {
			go func() {
				var err error
				for range each {
					err = errors.Join(err, db.Update(t.Context(), increment))
				}
				errs <- err
			}()
		}
		ran := 0
		for running := workers; running > 0; {
			select {
			case <-runs:
				ran++
			case err := <-errs:
				require.NoError(t, err)
				running--
			}
		}
		v, err := db.SnapshotAt(ports.MaxTimestamp).Get(t.Context(), b("n"))
		require.NoError(t, err)
		require.Len(t, v, workers*each)
		require.Greater(t, ran, workers*each, "no conflict was met")
	})
}

// overrunSlack is the time by which Update may exceed its deadline, because the function from conflictingWrite uses its
// own context.
const overrunSlack = 10 * latency

// conflictingWrite returns a function for Update whose commit always meets a write conflict.
func conflictingWrite(t *testing.T, db *Client, runs *atomic.Int64) func(context.Context, *Txn) error {
	return func(_ context.Context, tx *Txn) error {
		runs.Add(1)
		put(t, db, "a=other")
		return tx.Put(b("a"), b("mine"))
	}
}

func TestUpdateGivesUpAtTheDeadline(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		var runs atomic.Int64
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		began := time.Now()
		err := db.Update(ctx, conflictingWrite(t, db, &runs))
		require.LessOrEqual(t, time.Since(began), 3*time.Second+overrunSlack)
		require.Equal(t, Aborted, OutcomeOf(err))
		require.Greater(t, runs.Load(), int64(3))
		var e *Error
		require.ErrorAs(t, err, &e)
		require.EqualValues(t, runs.Load(), e.Runs)

		runs.Store(0)
		began = time.Now()
		err = db.Update(context.Background(), conflictingWrite(t, db, &runs))
		require.LessOrEqual(t, time.Since(began), 5*time.Second+overrunSlack, "the default timeout bounds all runs together")
		require.Greater(t, runs.Load(), int64(3))
		require.Equal(t, Aborted, OutcomeOf(err))
	}, WithDefaultTimeout(5*time.Second))
}

func TestUpdateCancelledBetweenAttemptsIsAborted(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		ctx, cancel := context.WithCancel(t.Context())
		var runs atomic.Int64
		conflict := conflictingWrite(t, db, &runs)
		err := db.Update(ctx, func(ctx context.Context, tx *Txn) error {
			if runs.Load() == 8 {
				cancel()
			}
			return conflict(ctx, tx)
		})
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, Aborted, OutcomeOf(err))
		require.False(t, Retryable(err))
	})
}

// Cancelling the context interrupts the backoff between attempts. The error has both the cause of the cancellation and
// the previous conflict.
func TestUpdateCancelledInBackoffReportsBothCauses(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		cause := errors.New("enough")
		ctx, cancel := context.WithCancelCause(t.Context())
		defer cancel(nil)
		var runs atomic.Int64
		conflict := conflictingWrite(t, db, &runs)
		go func() {
			for {
				sent, ran := c.count(), runs.Load()
				advanceTime(7 * latency) // longer than any request, so no progress means a backoff
				if ran > 5 && runs.Load() == ran && c.count() == sent {
					cancel(cause)
					return
				}
			}
		}()
		err := db.Update(ctx, conflict)
		require.ErrorIs(t, err, ErrCancelled)
		require.ErrorIs(t, err, cause)
		require.ErrorIs(t, err, ErrConflict)
		require.Equal(t, Aborted, OutcomeOf(err))
	})
}

func TestUpdateStopsAtUnknown(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		c.on(ports.VerbCommit, replyLost)
		runs := 0
		err := db.Update(t.Context(), func(_ context.Context, tx *Txn) error {
			runs++
			return tx.Put(b("a"), b("1"))
		})
		require.Equal(t, Unknown, OutcomeOf(err))
		require.Equal(t, 1, runs)
	}, WithDefaultTimeout(time.Second))
}

func TestUpdateReturnsTheFunctionsError(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		fnErr := errors.New("not enough money")
		var escaped *Txn
		err := db.Update(t.Context(), func(_ context.Context, tx *Txn) error {
			escaped = tx
			return errors.Join(tx.Put(b("a"), b("1")), fnErr)
		})
		require.ErrorIs(t, err, fnErr)
		err = db.Update(t.Context(), func(context.Context, *Txn) error { return fnErr })
		require.True(t, err == fnErr, "the error is returned unchanged")
		require.Equal(t, Aborted, OutcomeOf(err))
		require.ErrorIs(t, escaped.Put(b("a"), b("1")), ErrFinished)
		require.Zero(t, c.count())
	})
}

func TestUpdateRollsBackOnPanic(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		var escaped *Txn
		require.PanicsWithValue(t, "bug", func() {
			_ = db.Update(t.Context(), func(_ context.Context, tx *Txn) error {
				escaped = tx
				if err := tx.Put(b("a"), b("1")); err != nil {
					return err
				}
				panic("bug")
			})
		})
		require.ErrorIs(t, escaped.Put(b("a"), b("1")), ErrFinished)
		_, err := escaped.Commit(t.Context())
		require.ErrorIs(t, err, ErrMisuse)
		require.Zero(t, c.count())
	})
}

// Commit and Rollback are rejected inside Update's function, and the transaction is finished when Update returns.
func TestOnlyUpdateFinishesItsTransaction(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		var escaped *Txn
		require.NoError(t, db.Update(t.Context(), func(ctx context.Context, tx *Txn) error {
			escaped = tx
			_, err := tx.Commit(ctx)
			require.ErrorIs(t, err, ErrMisuse)
			require.ErrorIs(t, tx.Rollback(ctx), ErrMisuse)
			return tx.Put(b("a"), b("1"))
		}))
		require.ErrorIs(t, escaped.Put(b("a"), b("1")), ErrFinished)
	})
}

// Update fails if its function returns while a goroutine is still reading from the transaction.
func TestUpdateFailsWhileAReadIsRunning(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		readErr := make(chan error, 1)
		err := db.Update(t.Context(), func(ctx context.Context, tx *Txn) error {
			err := tx.Put(b("a"), b("1"))
			go func() {
				_, err := tx.Get(ctx, b("b"))
				readErr <- err
			}()
			synctest.Wait()
			return err
		})
		require.ErrorIs(t, err, ErrConcurrentUse)
		require.Equal(t, Aborted, OutcomeOf(err))
		require.Equal(t, error(ErrNotFound), <-readErr)
	})
}

func TestUpdateTimesOutWithoutPD(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		c.setPDDown(true)
		began := time.Now()
		err := db.Update(t.Context(), func(context.Context, *Txn) error { return nil })
		require.ErrorIs(t, err, ErrUnavailable)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, Aborted, OutcomeOf(err))
		require.LessOrEqual(t, time.Since(began), time.Second+latency)
	}, WithDefaultTimeout(time.Second))
}
