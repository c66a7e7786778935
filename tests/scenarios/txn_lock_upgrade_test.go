package scenarios_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// beginSharing begins a transaction whose first locks are shared.
func beginSharing(w *simtest.World, db *app.Client, keys ...string) *app.Txn {
	tx := beginLocking(w, db)
	w.NoErr(errorOf(tx.Lock(w.Context(), keyList(keys...), app.Shared())))
	return tx
}

// commitAfter commits a transaction in the background, after a delay.
func commitAfter(w *simtest.World, d time.Duration, tx *app.Txn) {
	w.Go("commit", func(ctx context.Context) error {
		time.Sleep(d)
		return errorOf(tx.Commit(ctx))
	})
}

// upgrades are the calls that make the shared lock on the parent exclusive, at once or at the commit.
var upgrades = map[string]func(context.Context, *app.Txn) error{
	"Lock":         func(ctx context.Context, tx *app.Txn) error { return lock(ctx, tx, "parent") },
	"GetForUpdate": func(ctx context.Context, tx *app.Txn) error { return errorOf(tx.GetForUpdate(ctx, parent[0])) },
	"Put":          func(_ context.Context, tx *app.Txn) error { return tx.Put(parent[0], b("2")) },
	"Delete":       func(_ context.Context, tx *app.Txn) error { return tx.Delete(parent[0]) },
	"Statement": func(ctx context.Context, tx *app.Txn) error {
		return tx.Statement(ctx, func(ctx context.Context) error { return lock(ctx, tx, "parent") })
	},
}

// Several transactions have the same primary key. Each has its own heartbeats and its own outcome.
func TestSharedLockIsThePrimary(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		w.Script("lose-request client=dead verb=TxnHeartBeat times=1000000")
		clients := map[string]*app.Client{"a": db, "b": db, "c": w.Client("dead")}
		txns, ids := map[string]*app.Txn{}, map[string]app.TxnID{}
		for _, key := range []string{"a", "b", "c"} {
			tx := beginSharing(w, clients[key], "parent")
			w.NoErr(errors.Join(lock(ctx, tx, key), tx.Put(b(key), b("child"))))
			id, err := tx.ID()
			w.NoErr(err)
			require.Equal(w, parent[0], id.Primary)
			txns[key], ids[key] = tx, id
		}
		time.Sleep(time.Minute)
		w.NoErr(put(ctx, db, "c", "rival"))
		_, err := db.AbortTxn(ctx, ids["b"])
		require.Equal(w, app.Aborted, app.OutcomeOf(err))

		commit, err := txns["a"].Commit(ctx)
		w.NoErr(err)
		require.Equal(w, app.TwoPhase, commit.Mode)
		found, err := db.ResolveOutcome(ctx, ids["a"])
		w.NoErr(err)
		require.Equal(w, commit.TS, found.TS)
		for _, key := range []string{"b", "c"} {
			require.ErrorIs(w, errorOf(txns[key].Commit(ctx)), app.ErrTxnAborted, key)
		}
		snap, err := db.Snapshot(ctx)
		w.NoErr(err)
		require.Equal(w, "a=child c=rival", scanText(w, snap.Scan(ctx)))
	})
}

// Each upgrade waits for the other holder, and commits after it, also where a store could choose the commit timestamp.
func TestUpgradeWaitsForTheOtherHolders(t *testing.T) {
	t.Parallel()
	for name, upgrade := range upgrades {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			commitPairs(w, db, "parent", "1")
			tx, err := w.Client("fast", app.FastCommits()).Begin(ctx, app.Pessimistic(), app.CausalConsistency())
			w.NoErr(err)
			w.NoErr(errorOf(tx.GetForUpdate(ctx, parent[0], app.Shared())))
			commitAfter(w, 5*time.Second, beginChild(ctx, w, db, "child"))
			began := time.Now()
			w.NoErr(upgrade(ctx, tx))
			commit, err := tx.Commit(ctx)
			w.NoErr(err)
			require.InDelta(w, 5, time.Since(began).Seconds(), 0.2, name)
			require.Equal(w, "child", valueText(ctx, db.SnapshotAt(commit.TS), "child"), name)
			want := map[string]string{"Lock": "1", "GetForUpdate": "1", "Put": "2", "Statement": "1"}
			require.Equal(w, want[name], newestValue(w, db, "parent"), name)
		})
	}
}

// A transaction that deletes the parent must not miss the child of a holder for which its upgrade has waited.
func TestUpgradeFollowsTheRulesOfANewLock(t *testing.T) {
	t.Parallel()
	hasChild := func(ctx context.Context, w *simtest.World, tx *app.Txn) bool {
		pairs, err := tx.BatchGet(ctx, keyList("child"))
		w.NoErr(err)
		return len(pairs) > 0
	}
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		begin := func() *app.Txn {
			commitPairs(w, db, "parent", "1", "child", "")
			tx := beginSharing(w, db, "parent", "parent2")
			commitAfter(w, time.Second, beginChild(ctx, w, db, "child"))
			return tx
		}
		tx := begin()
		w.NoErr(lock(ctx, tx, "parent", "parent2"))
		require.True(w, hasChild(ctx, w, tx), "rule 1")
		w.NoErr(finishTxn(w, tx, nil))

		for name, upgrade := range upgrades {
			tx = begin()
			require.False(w, hasChild(ctx, w, tx))
			if err := finishTxn(w, tx, upgrade(ctx, tx)); name == "GetForUpdate" {
				require.NoError(w, err, "rule 2")
			} else {
				require.ErrorIs(w, err, app.ErrConflict, "rule 3: %s", name)
			}
		}

		tx = begin()
		var seen []bool
		w.NoErr(finishTxn(w, tx, tx.Statement(ctx, func(ctx context.Context) error {
			seen = append(seen, hasChild(ctx, w, tx))
			return lock(ctx, tx, "parent")
		})))
		require.Equal(w, []bool{false, true}, seen, "rule 5")
	})
}

// The version that a shared lock has returned is no conflict for the upgrade, although it is above the read timestamp.
func TestUpgradeAcceptsTheVersionOfItsSharedLock(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		tx := beginReading(w, db)
		commitPairs(w, db, "parent", "1")
		value, err := tx.GetForUpdate(ctx, parent[0], app.Shared())
		w.NoErr(err)
		w.NoErr(finishTxn(w, tx, tx.Put(parent[0], append(value, '+'))))
		require.Equal(w, "1+", newestValue(w, db, "parent"))
	})
}

// OnlyIfExists upgrades only the locks of keys that exist.
func TestUpgradeOnlyIfExists(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		commitPairs(w, db, "parent", "1")
		tx, other := beginSharing(w, db, "parent", "parent2"), beginLocking(w, db)
		locked, err := tx.Lock(ctx, keyList("parent", "parent2"), app.OnlyIfExists())
		w.NoErr(err)
		require.Equal(w, "parent=1", formatPairs(locked.Pairs))
		require.ErrorIs(w, errorOf(other.Lock(ctx, parent, app.Shared(), app.NoWait())), app.ErrLocked)
		w.NoErr(errorOf(other.Lock(ctx, keyList("parent2"), app.Shared(), app.NoWait())))
		w.NoErr(errors.Join(finishTxn(w, tx, nil), finishTxn(w, other, nil)))
	})
}

// Each increment shares the counter before it writes. After one deadlock, a retry locks the counter exclusively.
func TestUpgradersAreRetriedWithAnExclusiveLock(t *testing.T) {
	t.Parallel()
	const callers = 8
	for _, opts := range [][]app.TxnOption{{app.Pessimistic()}, {app.Pessimistic(), app.Serializable()}} {
		runOnTwoRegions(t, func(_ context.Context, w *simtest.World, db *app.Client) {
			commitPairs(w, db, "parent", "0")
			runs := 0
			for i := range callers {
				w.Go(fmt.Sprint("caller", i), func(ctx context.Context) error {
					return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
						runs++
						value, err := tx.GetForUpdate(ctx, parent[0], app.Shared())
						if err != nil {
							return err
						}
						time.Sleep(50 * time.Millisecond)
						n, err := strconv.Atoi(string(value))
						return cmp.Or(err, tx.Put(parent[0], b(strconv.Itoa(n+1))))
					}, opts...)
				})
			}
			w.Wait()
			require.Equal(w, strconv.Itoa(callers), newestValue(w, db, "parent"))
			require.Equal(w, 2*callers-1, runs)
		})
	}
}

// The function reads before it shares a key whose other holders keep committing, so its first upgrade is a conflict.
func TestRetryAfterAnUpgradeCommits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		option       app.TxnOption
		writes, runs int
	}{"serializable": {app.Serializable(), 2, 2}, "no longer written": {app.Pessimistic(), 1, 3}} {
		run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
			stop, runs := keepShared(w, 300*time.Millisecond), 0
			w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *app.Txn) error {
				w.NoErr(errorOf(tx.BatchGet(ctx, keyList("x"))))
				runs++
				if _, err := tx.Lock(ctx, parent, app.Shared()); err != nil || runs > c.writes {
					return err
				}
				return tx.Put(parent[0], b("1"))
			}, app.Pessimistic(), c.option))
			stop()
			require.Equal(w, c.runs, runs, name)
		})
	}
}

// The commit locks a released primary again. If that lock was shared, it does not wait for the other holders.
func TestReleasedSharedPrimaryStaysShared(t *testing.T) {
	t.Parallel()
	for _, again := range []bool{false, true} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			holder, tx := beginSharing(w, db, "a"), beginLocking(w, db)
			w.NoErr(lock(ctx, holder, "z"))
			require.ErrorIs(w, errorOf(tx.Lock(ctx, keyList("a", "z"), app.Shared(), app.NoWait())), app.ErrLocked)
			if again {
				w.NoErr(errorOf(tx.Lock(ctx, keyList("a"), app.Shared(), app.NoWait())))
			}
			w.NoErr(errors.Join(finishTxn(w, tx, tx.Put(b("own"), b("1"))), finishTxn(w, holder, nil)))
		})
	}
}

// The first upgrader waits for the second one, which therefore must not go on.
func TestSecondUpgraderEndsItsTransaction(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		first, second := beginSharing(w, db, "parent"), beginSharing(w, db, "parent")
		w.Go("first", func(ctx context.Context) error { return finishTxn(w, first, lock(ctx, first, "parent")) })
		time.Sleep(50 * time.Millisecond)
		e, _ := errors.AsType[*app.Error](lock(ctx, second, "parent"))
		require.ErrorIs(w, e, app.ErrDeadlock)
		require.False(w, e.CallOnly)
		require.ErrorIs(w, lock(ctx, second, "other"), app.ErrDeadlock)
		require.ErrorIs(w, finishTxn(w, second, nil), app.ErrDeadlock)
		w.Wait()
	})
}

// However an upgrade fails, the transaction keeps its lock. It can commit the key as shared, or upgrade it again.
func TestFailedUpgradeKeepsTheLock(t *testing.T) {
	t.Parallel()
	for _, writes := range []bool{false, true} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			commitPairs(w, db, "parent", "1")
			tx, other := beginSharing(w, db, "parent"), beginSharing(w, db, "parent")
			require.ErrorIs(w, errorOf(tx.Lock(ctx, parent, app.NoWait())), app.ErrLocked)
			require.ErrorIs(w, errorOf(tx.Lock(ctx, parent, app.WaitUpTo(2*time.Second))), app.ErrLockTimeout)
			require.Len(w, sharedLockKinds(w), 2)
			w.NoErr(other.Rollback(ctx))

			remove := w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
				x.OnReply(func(ports.Reply) { x.Fail(ports.CauseConnection) })
			})
			short, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
			defer cancel()
			require.Error(w, lock(short, tx, "parent"))
			remove()
			time.Sleep(time.Minute)
			require.ErrorIs(w, errorOf(beginLocking(w, db).Lock(ctx, parent, app.NoWait())), app.ErrLocked)
			want := "1"
			if writes {
				want = "2"
				w.NoErr(tx.Put(parent[0], b(want)))
			}
			w.NoErr(finishTxn(w, tx, nil))
			require.Equal(w, want, newestValue(w, db, "parent"))
		})
	}
}

// The request of a cancelled upgrade still waits in the store, which rejects the next one meanwhile.
func TestUpgradeWaitsForItsEarlierRequest(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		tx := beginSharing(w, db, "parent")
		commitAfter(w, 3*time.Second, beginSharing(w, db, "parent"))
		short, cancel := context.WithCancel(ctx)
		defer time.AfterFunc(1500*time.Millisecond, cancel).Stop()
		require.ErrorIs(w, lock(short, tx, "parent"), app.ErrCancelled)
		w.NoErr(finishTxn(w, tx, lock(ctx, tx, "parent")))
	})
}

func TestUpgradeOfALostLockAbortsTheTransaction(t *testing.T) {
	t.Parallel()
	for name, upgrade := range upgrades {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			commitPairs(w, db, "parent", "1")
			tx := beginSharing(w, db, "parent")
			w.Do(func(world *sim.World) {
				world.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
					Keys: parent, StartTS: tx.StartTS(), ForUpdateTS: ports.MaxTimestamp,
				}, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
			})
			commitPairs(w, db, "parent", "rival")
			time.Sleep(time.Minute)
			err := finishTxn(w, tx, upgrade(ctx, tx))
			require.ErrorIs(w, err, app.ErrTxnAborted, name)
			require.True(w, app.Retryable(err))
			require.Equal(w, "rival", newestValue(w, db, "parent"))
		})
	}
}

// TiKV 8.5 would panic at the rollback of a shared primary, and ignore an upgrade. A transaction can go on without.
func TestTiKV85GetsNoSharedPrimaryAndNoUpgrade(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{TiKV85: true}, func(w *simtest.World, db *app.Client) {
		ctx, requests := w.Context(), 0
		commitPairs(w, db, "parent", "1")
		first, child := beginLocking(w, db), beginChild(ctx, w, db, "child")
		w.Intercept(ports.VerbPessimisticLock, func(*sim.Exchange) { requests++ })
		errs := []error{
			errorOf(first.Lock(ctx, parent, app.Shared())), lock(ctx, child, "a", "parent"),
			child.Insert(parent[0], b("2")), child.DeleteRange(ctx, keyRange("p", "q")),
		}
		for _, upgrade := range upgrades {
			errs = append(errs, upgrade(ctx, child))
		}
		for _, err := range errs {
			require.ErrorIs(w, err, app.ErrUnsupported)
			require.ErrorContains(w, err, "too old for shared primaries and upgrades")
		}
		require.Zero(w, requests)
		w.NoErr(errors.Join(finishTxn(w, first, nil), finishTxn(w, child, nil)))
		require.Equal(w, "1", newestValue(w, db, "parent"))
	})
}

// Without the flag, a store reports the transaction's own lock. That lock must not be removed as a leftover.
func TestStoreThatIgnoresAnUpgrade(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		tx := beginSharing(w, db, "parent")
		var own ports.Lock
		w.Do(func(world *sim.World) { own = world.Locks()[0] })
		w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
			x.Answer(&ports.PessimisticLockReply{Errors: []ports.KeyError{{Kind: ports.KeyLocked, Lock: own}}})
		})
		require.ErrorIs(w, lock(ctx, tx, "parent"), app.ErrUnsupported)
		w.NoErr(finishTxn(w, tx, nil))
	})
}
