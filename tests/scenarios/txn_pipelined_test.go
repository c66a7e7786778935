package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// A pipelined transaction that is larger than its buffer commits atomically. It reads its own writes, whether they are
// buffered or flushed.
func TestPipelinedReadsItsWritesAndCommitsAtomically(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, _ *simtest.World, db *app.Client) {
		require.NoError(t, put(ctx, db, "k0007", "old", "x", "stays"))
		tx, err := db.Begin(ctx, app.Pipelined(), app.BufferSize(400))
		require.NoError(t, err)
		defer func() { _ = tx.Rollback(ctx) }()
		const n = 500
		for i := range n {
			require.NoError(t, tx.Put(fmt.Appendf(nil, "k%04d", i), fmt.Appendf(nil, "v%d", i)))
			require.LessOrEqual(t, tx.Size(), 420)
		}
		require.NoError(t, tx.Delete([]byte("k0007")))
		require.NoError(t, tx.Put([]byte("k0008"), []byte("again")))
		for round := range 2 {
			for _, i := range []int{0, 7, 8, 250, n - 1, n} {
				value, err := tx.Get(ctx, fmt.Appendf(nil, "k%04d", i))
				switch i {
				case 7, n:
					require.ErrorIs(t, err, app.ErrNotFound)
				case 8:
					require.Equal(t, "again", string(value))
				default:
					require.Equal(t, fmt.Sprint("v", i), string(value), "round %d", round)
				}
			}
			pairs, err := tx.BatchGet(ctx, [][]byte{[]byte("x"), []byte("k0007"), []byte("k0008")})
			require.NoError(t, err)
			require.Len(t, pairs, 2)
			require.NoError(t, tx.Flush(ctx))
			require.Zero(t, tx.Len())
		}
		_, err = db.SnapshotAt(tx.StartTS()).Get(ctx, []byte("k0001"))
		require.ErrorIs(t, err, app.ErrNotFound, "others do not see it")
		commit, err := tx.Commit(ctx)
		require.NoError(t, err)
		require.Equal(t, app.TwoPhase, commit.Mode)
		after, err := db.Snapshot(ctx)
		require.NoError(t, err)
		found := 0
		for kv, err := range after.Scan(ctx, app.Prefix([]byte("k"))) {
			require.NoError(t, err)
			require.NotEqual(t, "k0007", string(kv.Key))
			found++
		}
		require.Equal(t, n-1, found)
	})
}

// keyOf returns key number i of a pipelined transaction. The keys lie on both sides of the region boundary "m".
func keyOf(i int) []byte { return fmt.Appendf(nil, "%c%04d", 'a'+i%26, i) }

// fill writes the first n keys of [keyOf].
func fill(tx *app.Txn, n int) error {
	for i := range n {
		if err := tx.Put(keyOf(i), []byte("loaded")); err != nil {
			return err
		}
	}
	return nil
}

// countLocksAndValues returns the number of locks, and how many of the first n keys have a committed value.
func (h *holderTest) countLocksAndValues(n int) (locks, values int) {
	for i := range n {
		if len(h.w.Versions(keyOf(i))) > 0 {
			values++
		}
	}
	return len(h.w.Locks()), values
}

// checkSettled waits a minute. It then checks that no key is locked, and that the given number of the first n keys have
// a value.
func (h *holderTest) checkSettled(n, values int) error {
	h.task.Sleep(time.Minute)
	if locks, found := h.countLocksAndValues(n); locks != 0 || found != values {
		return fmt.Errorf("%d keys are locked, %d have a value", locks, found)
	}
	return nil
}

// tinyBufferBytes is a buffer size that causes a flush every few writes.
const tinyBufferBytes = 200

// pipelinedKeys is the number of keys that most pipelined transactions in this file write.
const pipelinedKeys = 300

// After a rollback, Close or a crash, a pipelined transaction leaves no locks and none of its writes.
func TestAbandonedPipelinedTransactionLeavesNothing(t *testing.T) {
	t.Parallel()
	values := 0
	for name, end := range map[string]func(ctx context.Context, h *holderTest, tx *app.Txn) error{
		"rollback": func(ctx context.Context, h *holderTest, tx *app.Txn) error {
			begin := h.w.Now()
			err := tx.Rollback(ctx)
			if took := h.w.Now().Sub(begin); took > time.Second {
				return fmt.Errorf("it took %v", took)
			}
			return errors.Join(err, expect(app.ErrFinished, tx.Put(keyOf(0), keyOf(0))))
		},
		"close": func(ctx context.Context, h *holderTest, tx *app.Txn) error {
			err := h.holder.Close(ctx)
			if locks, _ := h.countLocksAndValues(pipelinedKeys); locks > 0 {
				return fmt.Errorf("%d locks are left", locks)
			}
			return errors.Join(err, expect(app.ErrClosed, errorOf(tx.Commit(ctx))),
				expect(app.ErrClosed, tx.Put(keyOf(0), keyOf(0))))
		},
		"death": func(ctx context.Context, h *holderTest, _ *app.Txn) error {
			h.process.Crash()
			h.task.Sleep(time.Minute)
			// Writing one key in each region makes the other client resolve all locks there.
			values = 2
			return put(ctx, h.other, string(keyOf(0)), "1", string(keyOf(25)), "1")
		},
	} {
		t.Run(name, func(t *testing.T) {
			values = 0
			runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
				tx, err := h.holder.Begin(ctx, app.Pipelined(), app.BufferSize(tinyBufferBytes))
				if err != nil {
					return err
				}
				return errors.Join(fill(tx, pipelinedKeys), end(ctx, h, tx), h.checkSettled(pipelinedKeys, values))
			})
		})
	}
}

func TestPipelinedUpdateCommitsAllOrNothing(t *testing.T) {
	t.Parallel()
	errAbort := errors.New("enough")
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		for _, end := range []error{errAbort, nil} {
			values, c := pipelinedKeys, app.Commit{}
			err := h.holder.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				return errors.Join(fill(tx, pipelinedKeys), end)
			}, app.Pipelined(), app.BufferSize(tinyBufferBytes), app.ReportCommit(&c))
			if end != nil {
				values, err = 0, expect(end, err)
			}
			if err := errors.Join(err, h.checkSettled(pipelinedKeys, values)); err != nil {
				return err
			}
		}
		tx, err := h.holder.Begin(ctx, app.Pipelined())
		if err != nil {
			return err
		}
		return errorOf(tx.Commit(ctx)) // an empty transaction
	})
}

func TestPipelinedTransactionEndsWithItsContext(t *testing.T) {
	t.Parallel()
	for _, calls := range []bool{true, false} {
		runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
			txnCtx, cancel := embed.Context(h.w, time.Hour)
			tx, err := h.holder.Begin(txnCtx, app.Pipelined(), app.BufferSize(tinyBufferBytes))
			if err != nil {
				return err
			}
			err = fill(tx, pipelinedKeys)
			cancel()
			if calls {
				_, failed := tx.Commit(ctx)
				err = errors.Join(err, expect(app.ErrCancelled, failed), expect(app.ErrFinished, tx.Put(keyOf(0), keyOf(0))))
				if app.OutcomeOf(failed) != app.Aborted {
					return fmt.Errorf("commit: %w", failed)
				}
			}
			return errors.Join(err, h.checkSettled(pipelinedKeys, 0))
		})
	}
}

// expect returns an error unless err matches wanted.
func expect(wanted, err error) error {
	if errors.Is(err, wanted) {
		return nil
	}
	return fmt.Errorf("expected %w, got: %w", wanted, err)
}

// A flush meets a write conflict. The next call and all later calls return the conflict, and Update retries the
// transaction.
func TestPipelinedConflictFailsAllLaterCalls(t *testing.T) {
	t.Parallel()
	const n = 100
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		tx, err := h.holder.Begin(ctx, app.Pipelined(), app.BufferSize(tinyBufferBytes))
		if err != nil {
			return err
		}
		if err := put(ctx, h.other, string(keyOf(n/2)), "theirs"); err != nil {
			return err
		}
		err = fill(tx, n)
		if err == nil {
			err = tx.Flush(ctx)
		}
		_, read := tx.Get(ctx, keyOf(0))
		_, commit := tx.Commit(ctx)
		for _, err := range []error{err, read, commit} {
			if !errors.Is(err, app.ErrConflict) || app.OutcomeOf(err) != app.Aborted || !app.Retryable(err) {
				return fmt.Errorf("not a conflict: %w", err)
			}
		}
		if err := h.checkSettled(n, 1); err != nil {
			return err
		}
		runs := 0
		err = h.holder.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			if runs++; runs == 1 {
				if err := put(ctx, h.other, string(keyOf(n/2)), "theirs again"); err != nil {
					return err
				}
			}
			return fill(tx, n)
		}, app.Pipelined(), app.BufferSize(tinyBufferBytes))
		if runs != 2 {
			return fmt.Errorf("it ran %d times: %w", runs, err)
		}
		return errors.Join(err, h.checkSettled(n, n))
	})
}

// Insert succeeds only if the key is absent in the transaction's view, which includes its flushed writes.
func TestPipelinedInsertSeesFlushedWrites(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, _ *simtest.World, db *app.Client) {
		require.NoError(t, put(ctx, db, "deleted", "1", "there", "1"))
		for name, test := range map[string]func(tx *app.Txn) error{
			"absent": func(tx *app.Txn) error { return tx.Insert([]byte("absent"), []byte("2")) },
			"deleted": func(tx *app.Txn) error {
				return errors.Join(tx.Delete([]byte("deleted")), tx.Flush(ctx), tx.Insert([]byte("deleted"), []byte("2")))
			},
			"deleted again": func(tx *app.Txn) error {
				return errors.Join(tx.Delete([]byte("deleted")), tx.Flush(ctx), tx.Insert([]byte("deleted"), []byte("2")),
					tx.Delete([]byte("deleted")), tx.Flush(ctx), tx.Insert([]byte("deleted"), []byte("2")))
			},
		} {
			require.NoError(t, db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				return errors.Join(tx.Put([]byte("x"), []byte("1")), test(tx))
			}, app.Pipelined()), name)
		}
		for _, key := range []string{"there", "x"} {
			err := db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				return errors.Join(tx.Put([]byte("x"), []byte("1")), tx.Flush(ctx), tx.Insert([]byte(key), []byte("2")))
			}, app.Pipelined())
			require.ErrorIs(t, err, app.ErrKeyExists)
		}
	})
}

// A call or option that pipelined transactions do not support fails before any request is sent. The error names both
// Pipelined and the call.
func TestUnsupportedPipelinedCallsAreMisuse(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, _ *simtest.World, db *app.Client) {
		for _, opts := range [][]app.TxnOption{
			{app.Pipelined(), app.Pessimistic()}, {app.Pipelined(), app.MaxFlushes(0)}, {app.MaxFlushes(129)},
			{app.BufferSize(0), app.Pipelined()},
		} {
			_, err := db.Begin(ctx, opts...)
			require.ErrorIs(t, err, app.ErrMisuse)
		}
		tx, err := db.Begin(ctx, app.Pipelined(), app.MaxFlushes(1))
		require.NoError(t, err)
		defer func() { _ = tx.Rollback(ctx) }()
		keys := [][]byte{[]byte("k")}
		for name, call := range map[string]func() error{
			"Scan": func() error {
				for _, err := range tx.Scan(ctx) {
					return err
				}
				return nil
			},
			"Savepoint":  func() error { return tx.Savepoint().Rollback() },
			"Lock":       func() error { return errorOf(tx.Lock(ctx, keys)) },
			"AssertExi":  func() error { return tx.AssertExists(keys[0]) },
			"AssertAbse": func() error { return tx.AssertAbsent(keys[0]) },
		} {
			err := call()
			require.ErrorIs(t, err, app.ErrMisuse, name)
			require.ErrorContains(t, err, "both Pipelined and ", name)
		}
		_, err = tx.GetForUpdate(ctx, keys[0])
		require.ErrorIs(t, err, app.ErrMisuse)
		ordinary, err := db.Begin(ctx, app.MaxFlushes(3), app.BufferSize(10))
		require.NoError(t, err)
		require.ErrorIs(t, ordinary.Flush(ctx), app.ErrMisuse)
		require.NoError(t, ordinary.Rollback(ctx))
	})
}

// The buffer stays within its limit while the transaction writes 100,000 keys.
func TestPipelinedBufferIsBounded(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		n, buffer := sized(100_000, 20_000), 256<<10
		peak := 0
		require.NoError(t, db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
			value := make([]byte, 100)
			for i := range n {
				if err := tx.Put(fmt.Appendf(nil, "k%07d", i), value); err != nil {
					return err
				}
				peak = max(peak, tx.Size())
			}
			return nil
		}, app.Pipelined(), app.BufferSize(buffer)))
		require.Greater(t, peak, buffer/2)
		require.LessOrEqual(t, peak, buffer+2*(8+100))
	})
}

// No heartbeat reaches the store, and another client removes the transaction's locks. A read of a flushed key must fail
// instead of returning another value.
func TestPipelinedReadFailsAfterLocksAreLost(t *testing.T) {
	t.Parallel()
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		if err := put(ctx, h.other, "a", "old"); err != nil {
			return err
		}
		tx, err := h.holder.Begin(ctx, app.Pipelined())
		if err != nil {
			return err
		}
		if err := errors.Join(tx.Put([]byte("a"), []byte("new")), tx.Flush(ctx)); err != nil {
			return err
		}
		if err := h.w.Script("lose-request verb=TxnHeartBeat times=1000"); err != nil {
			return err
		}
		h.task.Sleep(30 * time.Second)
		if err := put(ctx, h.other, "a", "theirs"); err != nil {
			return err
		}
		value, err := tx.Get(ctx, []byte("a"))
		if !errors.Is(err, app.ErrTxnAborted) {
			return fmt.Errorf("read %q: %w", value, err)
		}
		return nil
	})
}

// While the stores are unresponsive, writes block until the transaction's context expires. The transaction then fails.
func TestPipelinedWritesBlockUntilTheDeadline(t *testing.T) {
	t.Parallel()
	for _, outage := range []time.Duration{10 * time.Second, time.Minute} {
		runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
			if err := put(ctx, h.holder, "a", "1", "z", "1"); err != nil {
				return err
			}
			txnCtx, cancel := embed.Context(h.w, 30*time.Second)
			defer cancel()
			tx, err := h.holder.Begin(txnCtx, app.Pipelined(), app.BufferSize(tinyBufferBytes))
			if err != nil {
				return err
			}
			for _, s := range h.w.Stores() {
				h.w.Hang(s.ID)
				h.w.After(h.w.Now().Add(outage), func() { h.w.Resume(s.ID) })
			}
			begin := h.w.Now()
			err = fill(tx, pipelinedKeys)
			took := h.w.Now().Sub(begin)
			if outage < 30*time.Second {
				if took < outage {
					return fmt.Errorf("%d writes took %v while no store answered for %v", pipelinedKeys, took, outage)
				}
				return errors.Join(err, errorOf(tx.Commit(ctx)), h.checkSettled(pipelinedKeys, pipelinedKeys))
			}
			if took > 31*time.Second {
				return fmt.Errorf("it took %v", took)
			}
			err = errors.Join(expect(context.DeadlineExceeded, err), expect(app.ErrUnavailable, err), tx.Rollback(ctx))
			h.task.Sleep(time.Minute)
			// The rollback reached no store, so the other client must resolve the expired locks.
			return errors.Join(err, put(ctx, h.other, string(keyOf(0)), "1", string(keyOf(25)), "1"),
				h.checkSettled(pipelinedKeys, 2))
		})
	}
}

// A pipelined transaction that is never finished stops blocking GC once it can no longer commit.
func TestFailedPipelinedTransactionStopsBlockingGC(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"cancel", "conflict"} {
		t.Run(end, func(t *testing.T) {
			runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
				txnCtx, cancel := embed.Context(w, 90*time.Hour)
				defer cancel()
				tx, err := db.Begin(txnCtx, app.Pipelined())
				require.NoError(t, err)
				require.NoError(t, tx.Put([]byte("a"), []byte("1")))
				require.NoError(t, tx.Flush(ctx))
				task.Sleep(5 * time.Minute)
				require.Equal(t, tx.StartTS()-1, liveBarriers(ctx, t, db)[0].TS)
				if end == "cancel" {
					cancel()
				} else {
					require.NoError(t, put(ctx, db, "b", "theirs"))
					require.NoError(t, tx.Put([]byte("b"), []byte("1")))
					require.ErrorIs(t, tx.Flush(ctx), app.ErrConflict)
				}
				task.Sleep(time.Minute)
				require.Empty(t, w.Locks())
				require.Empty(t, liveBarriers(ctx, t, db))
			})
		})
	}
}

// Another client has aborted the transaction. Reads of its flushed keys must fail instead of returning other values.
func TestPipelinedReadFailsAfterAbortTxn(t *testing.T) {
	t.Parallel()
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		if err := put(ctx, h.other, "a", "old", "b", "old", "z", "old"); err != nil {
			return err
		}
		tx, err := h.holder.Begin(ctx, app.Pipelined())
		if err != nil {
			return err
		}
		for _, k := range []string{"a", "b", "z"} {
			err = errors.Join(err, tx.Put([]byte(k), []byte("new")))
		}
		id, unnamed := tx.ID()
		if err := errors.Join(err, unnamed); err != nil {
			return err
		}
		_, aborted := h.other.AbortTxn(ctx, id)
		err = errors.Join(expect(app.ErrTxnAborted, aborted), put(ctx, h.other, "b", "theirs", "z", "theirs"))
		for _, k := range []string{"z", "b", "a"} {
			err = errors.Join(err, expect(app.ErrTxnAborted, errorOf(tx.Get(ctx, []byte(k)))))
		}
		return errors.Join(err, expect(app.ErrTxnAborted, errorOf(tx.BatchGet(ctx, [][]byte{[]byte("b")}))))
	})
}

// The transaction's context expires, and a write fails because of that. A later Commit must not commit the earlier
// writes, whether they are buffered or flushed.
func TestExpiredPipelinedTransactionCommitsNothing(t *testing.T) {
	t.Parallel()
	for _, size := range []int{10, 1000} {
		for _, written := range []string{"a", ""} {
			t.Run(fmt.Sprint(size, written), func(t *testing.T) {
				runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
					txnCtx, cancel := embed.Context(h.w, time.Second)
					defer cancel()
					tx, err := h.holder.Begin(txnCtx, app.Pipelined(), app.BufferSize(size))
					if err == nil && written != "" {
						err = tx.Put([]byte(written), []byte("first half"))
					}
					if err != nil {
						return err
					}
					h.task.Sleep(2 * time.Second)
					refused := tx.Put([]byte("b"), []byte("second half"))
					_, failed := tx.Commit(ctx)
					if app.OutcomeOf(failed) != app.Aborted || len(h.w.Versions([]byte("a"))) > 0 {
						return fmt.Errorf("commit: %w", failed)
					}
					return errors.Join(expect(context.DeadlineExceeded, refused), expect(context.DeadlineExceeded, failed),
						expect(app.ErrFinished, tx.Put([]byte("c"), []byte("1"))))
				})
			})
		}
	}
}

// Other clients can write a pipelined transaction's keys as soon as the transaction's context is cancelled or expires,
// even if the transaction has no call in progress.
func TestCancelledPipelinedTransactionFreesItsKeys(t *testing.T) {
	t.Parallel()
	for _, age := range []time.Duration{0, 7 * time.Second, time.Minute, 21 * time.Minute} {
		for _, late := range []bool{false, true} {
			t.Run(fmt.Sprint(age, late), func(t *testing.T) {
				runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
					txnCtx, cancel := embed.Context(h.w, age+time.Second)
					tx, err := h.holder.Begin(txnCtx, app.Pipelined(), app.BufferSize(10))
					if err != nil {
						return err
					}
					err = errors.Join(tx.Put([]byte("a"), []byte("1")), tx.Put([]byte("z"), []byte("1")), tx.Flush(ctx))
					if late {
						h.task.Sleep(age + time.Second)
					} else {
						h.task.Sleep(age)
						cancel()
					}
					return errors.Join(err, h.free(ctx, "a"), h.free(ctx, "z"))
				})
			})
		}
	}
}

// A pipelined transaction gets a GC barrier after one minute, even if it has not flushed yet. If the transaction is
// never finished, the barrier stays for a day or until the transaction's context is done.
func TestSlowPipelinedTransactionIsProtectedFromGC(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"commit", "rollback", "cancel", "forget"} {
		t.Run(end, func(t *testing.T) {
			runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
				require.NoError(t, put(ctx, db, "k", "1"))
				txnCtx, cancel := embed.Context(w, 90*time.Hour)
				defer cancel()
				tx, err := db.Begin(txnCtx, app.Pipelined())
				require.NoError(t, err)
				require.Empty(t, liveBarriers(ctx, t, db), "a young transaction costs PD nothing")
				for i := range 3 {
					require.NoError(t, tx.Put(keyOf(i), []byte("v")))
					task.Sleep(20 * time.Minute)
					require.NoError(t, errorOf(db.Admin().GC(ctx, 10*time.Minute)))
				}
				require.NoError(t, errorOf(tx.Get(ctx, []byte("k"))))
				require.Equal(t, tx.StartTS()-1, liveBarriers(ctx, t, db)[0].TS)
				switch end {
				case "commit":
					require.NoError(t, errorOf(tx.Commit(ctx)))
				case "rollback":
					require.NoError(t, tx.Rollback(ctx))
				case "cancel":
					cancel()
				case "forget":
					task.Sleep(23 * time.Hour)
				}
				task.Sleep(time.Minute)
				require.Empty(t, liveBarriers(ctx, t, db))
			})
		})
	}
}

// Update retries a pipelined transaction that meets a conflict after a long time, even without a deadline. If every
// attempt conflicts, Update still returns.
func TestUpdateRetriesALongPipelinedTransaction(t *testing.T) {
	t.Parallel()
	for _, always := range []bool{false, true} {
		runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
			runs := 0
			err := h.holder.Update(context.Background(), func(_ context.Context, tx *app.Txn) error {
				if runs++; runs == 1 || always {
					pause := 20 * time.Millisecond
					if runs == 1 {
						pause = 10 * time.Minute
					}
					h.task.Sleep(pause)
					if err := put(ctx, h.other, string(keyOf(8)), "theirs"); err != nil {
						return err
					}
				}
				return fill(tx, 10)
			}, app.Pipelined(), app.BufferSize(tinyBufferBytes))
			if always {
				return expect(app.ErrConflict, err)
			}
			if runs != 2 {
				return fmt.Errorf("%d runs: %w", runs, err)
			}
			return errors.Join(err, h.checkSettled(10, 10))
		})
	}
}
