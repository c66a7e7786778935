package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// writesText formats entries as "key=value", with "-" for a deletion, "!" for a lock and "/marks" for marks.
func writesText(t *testing.T, writes iter.Seq2[app.Write, error]) string {
	var list []string
	for w, err := range writes {
		require.NoError(t, err)
		text := string(w.Key) + "=" + string(w.Value)
		if w.Deleted {
			text += "-"
		}
		if w.Locked {
			text += "!"
		}
		if w.Marks != 0 {
			text += fmt.Sprintf("/%x", w.Marks)
		}
		list = append(list, text)
	}
	return strings.Join(list, " ")
}

// recordKind returns the kind of the commit record that the transaction start has left on a key, or "none".
func (c *cluster) recordKind(key string, start ports.Timestamp) any {
	for _, record := range c.w.Engine().Writes(b(key)) {
		if record.StartTS == start {
			return record.Kind
		}
	}
	return "none"
}

var bothKinds = map[string]app.TxnOption{"optimistic": nil, "pessimistic": app.Pessimistic()}

func TestWritesListTheBufferWithLocksAndMarks(t *testing.T) {
	t.Parallel()
	for name, kind := range bothKinds {
		t.Run(name, func(t *testing.T) {
			newCluster(t).inTxn(func(ctx context.Context, tx *app.Txn) {
				require.NoError(t, errors.Join(putPairs(tx, "a=1", "b=1", "c=1"), tx.Mark(b("a"), 3, 0)))
				outer := tx.Savepoint()
				require.NoError(t, errors.Join(tx.Delete(b("b")), tx.Mark(b("a"), 4, 1), lock(ctx, tx, "b", "unwritten")))
				inner := tx.Savepoint()
				require.NoError(t, putPairs(tx, "c=1", "d=2"))

				require.Equal(t, "a=1/6 b=-! c=1 d=2", writesText(t, tx.Writes()))
				some := tx.Writes(app.Before(b("d")), app.Reverse(), app.Limit(2), app.KeysOnly())
				require.Equal(t, "c= b=-!", writesText(t, some))
				require.Equal(t, "c=1 d=2", writesText(t, inner.Writes()))
				require.Equal(t, "a=1/3 b=1! c=1", writesText(t, outer.Before()))
				w, err := tx.Written(b("a"))
				require.NoError(t, err)
				require.Equal(t, app.Write{Key: b("a"), Value: b("1"), Marks: 6}, w)
				require.ErrorIs(t, errorOf(tx.Written(b("unwritten"))), app.ErrNotFound)

				require.NoError(t, inner.Release())
				require.ErrorIs(t, inner.Rollback(), app.ErrMisuse)
				require.Equal(t, "a=1/6 b=-! c=1 d=2", writesText(t, outer.Writes()))
				require.NoError(t, outer.Rollback())
				require.Empty(t, writesText(t, outer.Writes()))
				require.Equal(t, "a=1/3 b=1! c=1", writesText(t, tx.Writes()))
				require.NoError(t, tx.Rollback(ctx))
				require.ErrorIs(t, loopError(tx.Writes()), app.ErrFinished)
			}, kind)
		})
	}
}

// A locked key whose entry is omitted needs a lock record, or its pessimistic lock would stay.
func TestOmittedEntriesLeaveOnlyLockRecords(t *testing.T) {
	t.Parallel()
	for name, kind := range bothKinds {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "m")
			c.put("same=1", "same locked=1", "rewritten=1", "stored=1")
			var start ports.Timestamp
			c.inTxn(func(ctx context.Context, tx *app.Txn) {
				start = tx.StartTS()
				require.NoError(t, lock(ctx, tx, "same locked", "fresh locked"))
				for k, mark := range map[string]app.Marks{
					"same": app.Unchanged, "same locked": app.Unchanged, "rewritten": app.Unchanged,
					"fresh": app.Fresh, "fresh locked": app.Fresh, "fresh kept": app.Fresh,
				} {
					require.NoError(t, errors.Join(tx.Put(b(k), b("1")), tx.Mark(b(k), mark, 0)))
				}
				require.NoError(t, errors.Join(putPairs(tx, "rewritten=2", "stored=2"),
					tx.Delete(b("fresh")), tx.Delete(b("fresh locked")), tx.Delete(b("stored"))))
				require.NoError(t, errorOf(tx.Commit(ctx)))
			}, kind)
			c.awaitUnlocked(time.Second)
			for k, want := range map[string]any{
				"same": "none", "same locked": ports.KindLock, "rewritten": ports.KindPut, "stored": ports.KindDelete,
				"fresh": "none", "fresh locked": ports.KindLock, "fresh kept": ports.KindPut,
			} {
				require.Equal(t, want, c.recordKind(k, start), k)
			}
		})
	}
}

func TestCommitOfOnlyOmittedEntriesSendsNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, errors.Join(tx.Put(b("a"), b("1")), tx.Mark(b("a"), app.Unchanged, 0)))
		commit, err := tx.Commit(ctx)
		require.NoError(t, err)
		require.Equal(t, app.Commit{Mode: app.NothingToCommit}, commit)
	})
	require.Empty(t, c.seen)
}

// requireDuplicate checks that err names an existing key and the value that the transaction tried to insert.
func requireDuplicate(t *testing.T, err error, key, value string) {
	t.Helper()
	var e *app.Error
	require.ErrorAs(t, err, &e)
	require.Equal(t, app.ErrKeyExists, e.Code)
	require.Equal(t, key+"="+value, string(e.Key)+"="+string(e.Value))
	require.NotContains(t, err.Error(), value)
}

func TestCheckLateDefersOneKeyUntilItIsWrittenAgain(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1", "b=1")
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		var savepoint app.Savepoint
		for _, k := range keyList("a", "b") {
			savepoint = tx.Savepoint()
			require.NoError(t, errors.Join(tx.Insert(k, b("first")), tx.Mark(k, app.CheckLate, 0)))
		}
		require.NoError(t, errors.Join(lock(ctx, tx, "a"), tx.Put(b("b"), b("second"))))
		requireDuplicate(t, lock(ctx, tx, "b"), "b", "second")
		require.NoError(t, savepoint.Rollback())
		requireDuplicate(t, errorOf(tx.Commit(ctx)), "a", "first")
	}, app.Pessimistic())
}

func TestDuplicateNamesTheInsertedValue(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1")
	for _, kind := range []app.TxnOption{nil, app.Pessimistic(), app.Pipelined()} {
		c.inTxn(func(ctx context.Context, tx *app.Txn) {
			require.NoError(t, errors.Join(tx.Insert(b("a"), b("first")), putPairs(tx, "a=second", "b=1")))
			requireDuplicate(t, tx.Insert(b("a"), b("third")), "a", "third")
			savepoint := tx.Savepoint()
			require.NoError(t, tx.Put(b("a"), b("undone")))
			if savepoint.Rollback() != nil { // a pipelined transaction has no savepoints
				require.NoError(t, errors.Join(tx.Put(b("a"), b("second")), tx.Delete(b("a"))))
				requireDuplicate(t, tx.Flush(ctx), "a", "second")
				return
			}
			require.NoError(t, tx.Delete(b("a")))
			requireDuplicate(t, errorOf(tx.Commit(ctx)), "a", "second")
		}, kind)
	}
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, errorOf(tx.GetForUpdate(ctx, b("a"))))
		requireDuplicate(t, tx.Insert(b("a"), b("first")), "a", "first")
	}, app.Pessimistic())
}

func TestOnMemoryReportsChangesOutsideTheCall(t *testing.T) {
	t.Parallel()
	var open *app.Txn
	var reports []int
	newCluster(t).inTxn(func(ctx context.Context, tx *app.Txn) {
		open = tx
		require.NoError(t, tx.Put(b("a"), make([]byte, 10_000)))
		require.Len(t, reports, 1)
		require.NoError(t, tx.Put(b("a"), make([]byte, 30_000)))
		require.Greater(t, reports[1], 40_000, "the overwritten value is still in memory")
		require.ErrorIs(t, tx.Put(b("b"), nil), app.ErrMisuse)
		require.Len(t, reports, 2)
		require.NoError(t, tx.Flush(ctx))
		require.Equal(t, []int{0}, reports[2:])
	}, app.Pipelined(), app.OnMemory(func(bytes int) {
		require.NotErrorIs(t, errorOf(open.Written(b("a"))), app.ErrConcurrentUse)
		reports = append(reports, bytes)
	}))
}

func TestTxnLimitsReplaceTheClientsLimits(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.db, _ = c.client("small", app.WithLimits(app.Limits{Entry: 10, Txn: 10}))
	limitOf := func(err error) int {
		var e *app.Error
		require.ErrorAs(t, err, &e)
		require.Equal(t, app.ErrTooLarge, e.Code)
		return e.Limit
	}
	c.inTxn(func(ctx context.Context, tx *app.Txn) {
		require.NoError(t, putPairs(tx, "a=12345678", "b=12345678"))
		require.Equal(t, 20, limitOf(putPairs(tx, "c=12345678")))
		require.Equal(t, 10, limitOf(putPairs(tx, "a=1234567890")))
		require.Equal(t, 3, limitOf(tx.Delete(b("long"))))
		require.Equal(t, 3, limitOf(lock(ctx, tx, "long")))
	}, app.TxnLimits(app.Limits{Key: 3, Txn: 20}))
}

// Each transaction locks its own key and then waits for the next one's. The last one closes the cycle.
func TestDeadlockHasTagsAndSaysWhetherTheCallCanBeRepeated(t *testing.T) {
	t.Parallel()
	for _, n := range []int{2, 4} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			var failure *app.Error
			keyOf := map[ports.Timestamp]string{}
			for i := range n {
				own := fmt.Sprint(i)
				tx, err := db.Begin(ctx, app.Pessimistic(), app.ResourceTag(b("tag "+own)))
				require.NoError(w, err)
				require.NoError(w, lock(ctx, tx, own))
				keyOf[tx.StartTS()] = own
				w.Go(own, func(ctx context.Context) error {
					time.Sleep(time.Duration(100+10*i) * time.Millisecond)
					if err := lock(ctx, tx, fmt.Sprint((i+1)%n)); err != nil && !errors.As(err, &failure) {
						return err
					}
					return tx.Rollback(ctx)
				})
			}
			w.Wait()
			require.Len(w, failure.WaitChain, n)
			require.False(w, failure.CallOnly)
			for i, wait := range failure.WaitChain {
				require.Equal(w, fmt.Sprint(i), keyOf[wait.Waiter], "the rejected wait comes last")
				require.Equal(w, failure.WaitChain[(i+1)%n].Waiter, wait.Holder)
				require.Equal(w, keyOf[wait.Holder], string(wait.Key))
				require.Equal(w, "tag "+keyOf[wait.Waiter], string(wait.Tag))
			}
		})
	}
}

// A statement locks a, another transaction waits for a, and the statement then waits for that transaction.
func TestDeadlockThroughAStatementsOwnLockEndsWithTheStatement(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(_ context.Context, w *simtest.World, db *app.Client) {
		tx, other := beginLocking(w, db, "primary"), beginLocking(w, db, "z")
		statement := func(ctx context.Context) error {
			require.NoError(w, lock(ctx, tx, "a"))
			time.Sleep(70 * time.Millisecond)
			return lock(ctx, tx, "z")
		}
		w.Go("statement", func(ctx context.Context) error {
			var e *app.Error
			require.ErrorAs(w, tx.Statement(ctx, statement), &e)
			require.Equal(w, app.ErrDeadlock, e.Code)
			require.True(w, e.CallOnly)
			return finishTxn(w, tx, tx.Statement(ctx, statement))
		})
		w.Go("other", func(ctx context.Context) error {
			time.Sleep(40 * time.Millisecond)
			return finishTxn(w, other, lock(ctx, other, "a"))
		})
		w.Wait()
	})
}
