package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// primaryReleasers returns calls that lock "a" as the primary, time out waiting for "busy", and so release "a" again.
func primaryReleasers() map[string]func(context.Context, *tikvx.Txn) error {
	wait := tikvx.WaitUpTo(1200 * time.Millisecond)
	return map[string]func(context.Context, *tikvx.Txn) error{
		"statement": func(ctx context.Context, tx *tikvx.Txn) error {
			return tx.Statement(ctx, func(ctx context.Context) error {
				err := lock(ctx, tx, "a")
				_, busy := tx.Lock(ctx, keyList("busy"), wait)
				return errors.Join(err, busy)
			})
		},
		"lock of two keys": func(ctx context.Context, tx *tikvx.Txn) error {
			_, err := tx.Lock(ctx, keyList("a", "busy"), wait)
			return err
		},
	}
}

// An operator finds the primary with Admin.Locks, and aborts the transaction at various points. The operator and the
// transaction must get the same outcome.
func TestAbortedTransactionNeverCommits(t *testing.T) {
	t.Parallel()
	for name, giveUp := range primaryReleasers() {
		for _, when := range []string{
			"at once", "after the release", "after the next lock", "after a shared lock", "after the commit",
		} {
			t.Run(fmt.Sprint(name, ", ", when), func(t *testing.T) {
				run(t, sim.Config{Splits: keyList("b")}, func(w *simtest.World, db *tikvx.Client) {
					ctx, operator := w.Context(), w.Client("operator")
					blocker, tx := beginLocking(w, operator, "busy"), beginLocking(w, db)
					var id tikvx.TxnID
					var abortErr error
					abort := func(now string) {
						if now == when {
							_, abortErr = operator.AbortTxn(ctx, id)
						}
					}
					w.Go("operator", func(ctx context.Context) error {
						time.Sleep(time.Second)
						for l, err := range operator.Admin().Locks(ctx, tikvx.PrefixRange(b("a")), tikvx.MaxTimestamp) {
							w.NoErr(err)
							id = tikvx.TxnID{StartTS: l.StartTS, Primary: l.Primary}
						}
						abort("at once")
						return nil
					})
					require.ErrorIs(w, giveUp(ctx, tx), tikvx.ErrLockTimeout)
					time.Sleep(time.Second)
					require.Equal(w, 1, storedLocks(w), "only that of the blocker")
					abort("after the release")
					w.NoErr(errors.Join(lock(ctx, tx, "c"), tx.Put(b("c"), b("v"))))
					abort("after the next lock")
					if when == "after a shared lock" {
						_, err := tx.Lock(ctx, keyList("a"), tikvx.Shared())
						w.NoErr(err)
						abort(when)
					}
					err := finishTxn(w, tx, nil)
					time.Sleep(time.Second)
					abort("after the commit")
					require.Equal(w, when == "after the commit", err == nil, "%v", err)
					require.Equal(w, tikvx.OutcomeOf(err), tikvx.OutcomeOf(abortErr), "%v", abortErr)
					w.NoErr(blocker.Rollback(ctx))
				})
			})
		}
	}
}

func TestOutcomeIsFoundByAFormerPrimaryThatIsStillPrewritten(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{Splits: keyList("b")}, func(w *simtest.World, db *tikvx.Client) {
		ctx, tx := w.Context(), beginLocking(w, db)
		require.ErrorIs(w, tx.Statement(ctx, func(ctx context.Context) error {
			return errors.Join(lock(ctx, tx, "a"), errGivenUp)
		}), errGivenUp)
		w.NoErr(errors.Join(lock(ctx, tx, "c"), tx.Put(b("c"), b("v"))))
		w.Script("lose-request verb=Commit nth=2 times=1000")
		commit, err := tx.Commit(ctx)
		w.NoErr(err)
		require.Equal(w, 1, storedLocks(w))
		found, err := w.Client("operator").AbortTxn(ctx, tikvx.TxnID{StartTS: tx.StartTS(), Primary: b("a")})
		w.NoErr(err)
		require.Equal(w, commit.TS, found.TS)
		w.Do(func(s *sim.World) { s.Heal() })
	})
}

// A worker locks a job's key as its primary, and then skips the job. Another worker then locks that key for a long
// time. The first worker's commit must wait only briefly.
func TestCommitWaitsBrieflyForFormerPrimary(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		var other *tikvx.Txn
		runs, begin := 0, time.Now()
		w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *tikvx.Txn) error {
			require.Error(w, tx.Statement(ctx, func(ctx context.Context) error {
				_, err := tx.Lock(ctx, keyList("job/1"), tikvx.NoWait())
				return errors.Join(err, errGivenUp)
			}))
			if runs++; runs == 1 {
				other = beginLocking(w, db, "job/1")
			}
			return errors.Join(lock(ctx, tx, "job/2"), tx.Put(b("job/2"), b("done")))
		}, tikvx.Pessimistic()))
		require.Equal(w, 2, runs)
		require.Less(w, time.Since(begin), 4*time.Second)
		w.NoErr(other.Rollback(w.Context()))
	})
}

// The transaction has only waited for the key, so the key was never its primary on a store.
func TestCommitDoesNotWaitForKeyThatWasNeverLocked(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		holder, tx := beginLocking(w, db, "busy"), beginLocking(w, db)
		ctx, cancel := context.WithCancel(w.Context())
		defer time.AfterFunc(300*time.Millisecond, cancel).Stop()
		require.ErrorIs(w, lock(ctx, tx, "busy"), tikvx.ErrCancelled)
		w.NoErr(finishTxn(w, tx, errors.Join(lock(w.Context(), tx, "free"), tx.Put(b("free"), b("v")))))
		w.NoErr(holder.Rollback(w.Context()))
	})
}

// The transaction is old enough to have a GC barrier when it releases its primary.
func TestOldTransactionLeavesNoBarrier(t *testing.T) {
	t.Parallel()
	for _, commits := range []bool{true, false} {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			ctx, tx := w.Context(), beginLocking(w, db)
			time.Sleep(61 * time.Second)
			require.ErrorIs(w, tx.Statement(ctx, func(ctx context.Context) error {
				_, err := tx.GetForUpdate(ctx, b("missing"))
				return err
			}), tikvx.ErrNotFound)
			if commits { // otherwise the transaction stays open without locks
				w.NoErr(finishTxn(w, tx, errors.Join(lock(ctx, tx, "k"), tx.Put(b("k"), b("v")))))
			}
			time.Sleep(3 * time.Hour)
			report, err := w.Client("collector").Admin().GC(ctx, 10*time.Minute)
			w.NoErr(err)
			require.Empty(w, report.BlockedBy)
		})
	}
}

// A store loses the primary lock. The transaction locks the key again, unless the key was written meanwhile. In that
// case the next call reports a conflict.
func TestLostPrimaryIsLockedAgain(t *testing.T) {
	t.Parallel()
	for _, written := range []bool{false, true} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			_, err = tx.Lock(ctx, [][]byte{[]byte("a")})
			require.NoError(w, err)
			loseLocks(w)
			if written {
				require.NoError(w, put(ctx, w.Client("other"), "a", "2"))
			}
			time.Sleep(5 * time.Second)
			w.Do(func(world *sim.World) { require.Len(w, world.Locks(), map[bool]int{false: 1}[written]) })
			if written {
				calls := errorsOfEveryCall(ctx, tx)
				require.Len(w, calls, 10)
				for call, err := range calls {
					require.ErrorIs(w, err, app.ErrConflict, call)
					require.Equal(w, app.NotApplied, app.OutcomeOf(err), call)
				}
				require.NoError(w, tx.Rollback(ctx))
				return
			}
			_, err = tx.Lock(ctx, [][]byte{[]byte("b")})
			require.NoError(w, err)
			_, err = tx.Commit(ctx)
			require.NoError(w, err)
		})
	}
}

// A read reports that the transaction has lost its primary lock and cannot commit. Update must retry the transaction.
func TestUpdateRetriesAfterALostPrimary(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		runs := 0
		require.NoError(w, db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			if _, err := tx.GetForUpdate(ctx, []byte("a")); err != nil && !errors.Is(err, app.ErrNotFound) {
				return err
			}
			if runs++; runs == 1 {
				loseLocks(w)
				require.NoError(w, put(ctx, w.Client("other"), "a", "2"))
				time.Sleep(5 * time.Second)
			}
			value, err := tx.Get(ctx, []byte("a"))
			if err != nil {
				return err
			}
			return tx.Put([]byte("b"), value)
		}, app.Pessimistic()))
		require.Equal(w, 2, runs)
		snap, err := db.Snapshot(ctx)
		require.NoError(w, err)
		value, err := snap.Get(ctx, []byte("b"))
		require.NoError(w, err)
		require.Equal(w, "2", string(value))
	})
}

// All locks are lost. The next read reports a conflict if one of the locked keys was written meanwhile.
func TestLostSecondaryIsReported(t *testing.T) {
	t.Parallel()
	for written, want := range map[string]error{"z": app.ErrConflict, "unlocked": app.ErrNotFound} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			_, err = tx.BatchGetForUpdate(ctx, [][]byte{[]byte("a"), []byte("z")})
			require.NoError(w, err)
			loseLocks(w)
			require.NoError(w, put(ctx, w.Client("other"), written, "2"))
			time.Sleep(5 * time.Second)
			_, err = tx.GetForUpdate(ctx, []byte("z"))
			require.ErrorIs(w, err, want)
			require.NoError(w, tx.Rollback(ctx))
		})
	}
}

// loseLocks removes all locks from the stores.
func loseLocks(w *simtest.World) {
	w.Do(func(world *sim.World) {
		for _, l := range world.Locks() {
			world.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
				Keys: [][]byte{l.Key}, StartTS: l.StartTS, ForUpdateTS: ports.MaxTimestamp,
			}, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
		}
		require.Empty(w, world.Locks())
	})
}

// A failed statement keeps the primary lock that the transaction's ID names. A later write of the key is a conflict
// only if another transaction has written it since the first read.
func TestPrimaryKeptForTheTxnIDConflictsOnlyWithARival(t *testing.T) {
	t.Parallel()
	for i := range 4 {
		rival, opt := i%2 == 1, []tikvx.LockOption{tikvx.ReturnValues(), tikvx.OnlyIfExists()}[i/2]
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			commitPairs(w, db, "a", "old")
			ctx, tx := w.Context(), beginLocking(w, db)
			for _, named := range []bool{false, true} { // the second statement runs at a new timestamp
				require.ErrorIs(w, tx.Statement(ctx, func(ctx context.Context) error {
					w.NoErr(errorOf(tx.Lock(ctx, keyList("a"), opt)))
					if named {
						w.NoErr(errorOf(tx.ID()))
					}
					return errGivenUp
				}), errGivenUp)
				if rival && !named {
					w.NoErr(put(ctx, w.Client("other"), "a", "rival"))
				}
			}
			require.Equal(w, 1, storedLocks(w))
			var want error
			if rival {
				want = tikvx.ErrConflict
			}
			require.ErrorIs(w, finishTxn(w, tx, tx.Put(b("a"), b("v"))), want)
		})
	}
}

// A store reports a conflict for an absent key with a newer record, and locks nothing. The statement must not request
// that key at the same old timestamp in every run.
func TestStatementEndsIfItsFirstKeyWasDeletedSinceARead(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "a", "old")
		ctx, tx := w.Context(), beginReading(w, db)
		w.NoErr(w.Client("other").Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Delete(b("a")) }))
		runs := 0
		w.NoErr(finishTxn(w, tx, tx.Statement(ctx, func(ctx context.Context) error {
			runs++
			return errorOf(tx.Lock(ctx, keyList("a"), tikvx.OnlyIfExists()))
		})))
		require.Equal(w, 2, runs)
	})
}

// The request that releases a failed statement's lock is repeated, and its first attempt arrives after the next
// statement has locked the same key.
func TestLateReleaseSparesTheNextStatementsLock(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *tikvx.Client, task *sim.Task, w *sim.World) {
		delayed := false
		w.Intercept(ports.VerbPessimisticRollback, func(x *sim.Exchange) {
			if !delayed {
				delayed = true
				x.Fail(ports.CauseTimeout)
				x.Delay(time.Second)
			}
		})
		tx, err := db.Begin(ctx, tikvx.Pessimistic())
		require.NoError(t, err)
		require.NoError(t, errorOf(tx.Exists(ctx, b("c"))))
		for _, result := range []error{errGivenUp, nil} {
			require.ErrorIs(t, tx.Statement(ctx, func(ctx context.Context) error {
				require.NoError(t, errorOf(tx.BatchGetForUpdate(ctx, keyList("a"))))
				return result
			}), result)
		}
		task.Sleep(1100 * time.Millisecond)
		require.Len(t, w.Locks(), 1)
		require.NoError(t, errorOf(tx.Commit(ctx)))
	})
}
