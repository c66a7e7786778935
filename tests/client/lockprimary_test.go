package client_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// primaryLosses are calls that lock "a" as the primary, wait for "busy" in vain, and so give "a" up.
func primaryLosses() map[string]func(context.Context, *tikvx.Txn) error {
	wait := tikvx.WaitUpTo(1200 * time.Millisecond)
	return map[string]func(context.Context, *tikvx.Txn) error{
		"statement": func(ctx context.Context, tx *tikvx.Txn) error {
			return tx.Statement(ctx, func(ctx context.Context) error {
				err := lockKeys(ctx, tx, "a")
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

// An operator finds the primary with Admin.Locks. Whenever it aborts the transaction, both are told the same outcome.
func TestAbortedTransactionNeverCommits(t *testing.T) {
	for name, giveUp := range primaryLosses() {
		for _, when := range []string{
			"at once", "after the release", "after the next lock", "after a shared lock", "after the commit",
		} {
			t.Run(fmt.Sprint(name, ", ", when), func(t *testing.T) {
				run(t, sim.Config{Splits: keyList("b")}, func(w *simtest.World, db *tikvx.Client) {
					ctx, operator := w.Context(), w.Client("operator")
					blocker, tx := beginLocking(w, operator, "busy"), beginLocking(w, db)
					var id tikvx.TxnID
					var told error
					abort := func(now string) {
						if now == when {
							_, told = operator.AbortTxn(ctx, id)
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
					w.NoErr(errors.Join(lockKeys(ctx, tx, "c"), tx.Put(b("c"), b("v"))))
					abort("after the next lock")
					if when == "after a shared lock" {
						_, err := tx.Lock(ctx, keyList("a"), tikvx.Shared())
						w.NoErr(err)
						abort(when)
					}
					err := commitUnless(w, tx, nil)
					time.Sleep(time.Second)
					abort("after the commit")
					require.Equal(w, when == "after the commit", err == nil, "%v", err)
					require.Equal(w, tikvx.OutcomeOf(err), tikvx.OutcomeOf(told), "%v", told)
					w.NoErr(blocker.Rollback(ctx))
				})
			})
		}
	}
}

func TestOutcomeIsFoundByAFormerPrimaryThatIsStillPrewritten(t *testing.T) {
	run(t, sim.Config{Splits: keyList("b")}, func(w *simtest.World, db *tikvx.Client) {
		ctx, tx := w.Context(), beginLocking(w, db)
		require.ErrorIs(w, tx.Statement(ctx, func(ctx context.Context) error {
			return errors.Join(lockKeys(ctx, tx, "a"), errGivenUp)
		}), errGivenUp)
		w.NoErr(errors.Join(lockKeys(ctx, tx, "c"), tx.Put(b("c"), b("v"))))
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

// A worker skips a job after it has locked it, and another worker takes that job for long.
func TestCommitWaitsBrieflyForFormerPrimary(t *testing.T) {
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
			return errors.Join(lockKeys(ctx, tx, "job/2"), tx.Put(b("job/2"), b("done")))
		}, tikvx.Pessimistic()))
		require.Equal(w, 2, runs)
		require.Less(w, time.Since(begin), 4*time.Second)
		w.NoErr(other.Rollback(w.Context()))
	})
}

// A key that the transaction has only waited for was never its primary on a store.
func TestCommitDoesNotWaitForKeyThatWasNeverLocked(t *testing.T) {
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		holder, tx := beginLocking(w, db, "busy"), beginLocking(w, db)
		ctx, cancel := context.WithCancel(w.Context())
		defer time.AfterFunc(300*time.Millisecond, cancel).Stop()
		require.ErrorIs(w, lockKeys(ctx, tx, "busy"), tikvx.ErrCancelled)
		w.NoErr(commitUnless(w, tx, errors.Join(lockKeys(w.Context(), tx, "free"), tx.Put(b("free"), b("v")))))
		w.NoErr(holder.Rollback(w.Context()))
	})
}

// The transaction is old enough for a GC barrier when it gives up its primary.
func TestOldTransactionLeavesNoBarrier(t *testing.T) {
	for _, commits := range []bool{true, false} {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			ctx, tx := w.Context(), beginLocking(w, db)
			time.Sleep(61 * time.Second)
			require.ErrorIs(w, tx.Statement(ctx, func(ctx context.Context) error {
				_, err := tx.GetForUpdate(ctx, b("missing"))
				return err
			}), tikvx.ErrNotFound)
			if commits { // otherwise it is left behind without locks
				w.NoErr(commitUnless(w, tx, errors.Join(lockKeys(ctx, tx, "k"), tx.Put(b("k"), b("v")))))
			}
			time.Sleep(3 * time.Hour)
			report, err := w.Client("collector").Admin().GC(ctx, 10*time.Minute)
			w.NoErr(err)
			require.Empty(w, report.BlockedBy)
		})
	}
}
