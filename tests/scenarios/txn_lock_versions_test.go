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
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// runInBothLockingModes runs a scenario with optimistic and with pessimistic transactions.
func runInBothLockingModes(t *testing.T, test func(w *simtest.World, db *tikvx.Client, m lockingMode)) {
	t.Helper()
	for _, pessimistic := range []bool{false, true} {
		t.Run(fmt.Sprint("pessimistic=", pessimistic), func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) { test(w, db, lockingMode{w, db, pessimistic}) })
		})
	}
}

// lockingMode begins either optimistic or pessimistic transactions.
type lockingMode struct {
	w           *simtest.World
	db          *tikvx.Client
	pessimistic bool
}

func (m lockingMode) begin() *tikvx.Txn {
	if m.pessimistic {
		return beginLocking(m.w, m.db)
	}
	tx, err := m.db.Begin(m.w.Context())
	m.w.NoErr(err)
	return tx
}

func countPrefix(w *simtest.World, tx *tikvx.Txn, prefix string) (n int) {
	for _, err := range tx.Scan(w.Context(), tikvx.Prefix(b(prefix))) {
		w.NoErr(err)
		n++
	}
	return n
}

// Two doctors each see the other on call, and try to go off call. The guard key's value never changes.
func TestGuardKeyPreventsWriteSkew(t *testing.T) {
	t.Parallel()
	const guard = "on-call/version"
	for _, how := range []struct{ lock, write bool }{{true, false}, {true, true}, {false, true}} {
		t.Run(fmt.Sprintf("%+v", how), func(t *testing.T) {
			runInBothLockingModes(t, func(w *simtest.World, db *tikvx.Client, m lockingMode) {
				commitPairs(w, db, "doctor/ada", "x", "doctor/bob", "x", guard, "x")
				ada, bob := m.begin(), m.begin()
				commitPairs(w, db, "account/bob", "x")
				if !how.lock && m.pessimistic {
					w.NoErr(lock(w.Context(), bob, "account/bob")) // advances the read timestamp
				}
				leave := func(tx *tikvx.Txn, doctor string) (err error) {
					if how.lock {
						err = lock(w.Context(), tx, guard)
					}
					if how.write {
						w.NoErr(tx.Put(b(guard), b("x")))
					}
					return finishTxn(w, tx, errors.Join(err, tx.Delete(b("doctor/"+doctor))))
				}
				require.Equal(w, 4, countPrefix(w, ada, "doctor/")+countPrefix(w, bob, "doctor/"))
				w.NoErr(leave(ada, "ada"))
				require.ErrorIs(w, leave(bob, "bob"), tikvx.ErrConflict)
				require.Equal(w, "x", newestValue(w, db, "doctor/bob"))
			})
		})
	}
}

func TestParentWithNewChildIsNotDeleted(t *testing.T) {
	t.Parallel()
	for _, explicit := range []bool{false, true} {
		runInBothLockingModes(t, func(w *simtest.World, db *tikvx.Client, m lockingMode) {
			commitPairs(w, db, "customer/7", "ada")
			deleter := m.begin()
			require.Zero(w, countPrefix(w, deleter, "order/7/"))

			buyer := beginLocking(w, db)
			w.NoErr(buyer.Insert(b("order/7/1"), b("bolts")))
			_, err := buyer.GetForUpdate(w.Context(), b("customer/7"), tikvx.Shared())
			w.NoErr(finishTxn(w, buyer, err))

			if explicit {
				err = lock(w.Context(), deleter, "customer/7")
			}
			require.ErrorIs(w, finishTxn(w, deleter, errors.Join(err, deleter.Delete(b("customer/7")))), tikvx.ErrConflict)
			require.Equal(w, "ada", newestValue(w, db, "customer/7"))
		})
	}
}

// The call finds that the key "absent" does not exist, and then waits for "parent". The holder of "parent" creates
// "absent" and writes the guard key.
func TestAbsentKeyOfAFirstLockIsProtectedByAGuard(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "parent", "1")
		holder, tx := beginLocking(w, db, "parent"), beginLocking(w, db)
		w.Go("holder", func(context.Context) error {
			time.Sleep(300 * time.Millisecond)
			return finishTxn(w, holder, errors.Join(holder.Put(b("absent"), b("1")), holder.Put(b("guard"), b("1"))))
		})
		pairs, err := tx.BatchGetForUpdate(w.Context(), keyList("absent", "parent"), tikvx.OnlyIfExists())
		w.NoErr(err)
		require.Len(w, pairs, 1)
		require.ErrorIs(w, finishTxn(w, tx, lock(w.Context(), tx, "guard")), tikvx.ErrConflict)
	})
}

func TestLockEnforcesAUniqueIndex(t *testing.T) {
	t.Parallel()
	runInBothLockingModes(t, func(w *simtest.World, _ *tikvx.Client, m lockingMode) {
		first, second := m.begin(), m.begin()
		require.Zero(w, countPrefix(w, first, "name/ada/")+countPrefix(w, second, "name/ada/"))
		take := func(tx *tikvx.Txn, user string) error {
			return finishTxn(w, tx, errors.Join(lock(w.Context(), tx, "name/ada"), tx.Put(b("name/ada/"+user), b("x"))))
		}
		w.NoErr(take(first, "1"))
		require.ErrorIs(w, take(second, "2"), tikvx.ErrConflict)
	})
}

// keyChanges returns the ways in which another transaction can touch the key "k", whose value is "1".
func keyChanges() map[string]func(w *simtest.World, db *tikvx.Client) {
	return map[string]func(w *simtest.World, db *tikvx.Client){
		"equal value": func(w *simtest.World, db *tikvx.Client) { commitPairs(w, db, "k", "1") },
		"deletion":    func(w *simtest.World, db *tikvx.Client) { commitPairs(w, db, "k", "") },
		"lock record": func(w *simtest.World, db *tikvx.Client) { w.NoErr(finishTxn(w, beginLocking(w, db, "k"), nil)) },
		"rollback record": func(w *simtest.World, db *tikvx.Client) {
			ts, err := db.Timestamp(w.Context())
			w.NoErr(err)
			w.Do(func(s *sim.World) {
				s.Engine().BatchRollback(&ports.BatchRollbackRequest{Keys: keyList("k"), StartTS: ts}, &ports.BatchRollbackReply{})
			})
		},
		"released lock": func(w *simtest.World, db *tikvx.Client) {
			holder := beginLocking(w, db, "k")
			w.Go("holder", func(ctx context.Context) error {
				time.Sleep(300 * time.Millisecond)
				return holder.Rollback(ctx)
			})
		},
	}
}

func TestNewerRecordIsConflict(t *testing.T) {
	t.Parallel()
	for name, change := range keyChanges() {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				commitPairs(w, db, "k", "1")
				tx := beginReading(w, db)
				change(w, db)
				if err := finishTxn(w, tx, lock(w.Context(), tx, "k")); name == "released lock" {
					w.NoErr(err)
				} else {
					require.ErrorIs(w, err, tikvx.ErrConflict)
				}
			})
		})
	}
}

func TestCommitAfterAReadDoesNotWaitForALaterHolder(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		tx := beginReading(w, db)
		holder := beginLocking(w, db, "k")
		require.ErrorIs(w, finishTxn(w, tx, tx.Put(b("k"), b("v"))), tikvx.ErrConflict)
		w.NoErr(holder.Rollback(w.Context()))
	})
}

func TestSharedLockComparesVersions(t *testing.T) {
	t.Parallel()
	changes := keyChanges()
	changes["creation"] = func(w *simtest.World, db *tikvx.Client) { commitPairs(w, db, "absent", "1") }
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				commitPairs(w, db, "k", "1")
				tx := beginReading(w, db)
				change(w, db)
				w.NoErr(tx.Put(b("child"), b("x")))
				_, err := tx.Lock(w.Context(), keyList("absent", "k"), tikvx.Shared())
				if err = finishTxn(w, tx, err); name == "equal value" || name == "deletion" || name == "creation" {
					require.ErrorIs(w, err, tikvx.ErrConflict)
				} else {
					w.NoErr(err)
				}
			})
		})
	}
}

// The key is absent at the read timestamp and when it is locked. In between, a statement has read it as present or as
// absent.
func TestSharedLockComparesWithWhatStatementsHaveRead(t *testing.T) {
	t.Parallel()
	for _, value := range []string{"1", ""} {
		run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
			ctx, tx := w.Context(), beginReading(w, db)
			commitPairs(w, db, "parent", value)
			_, err := tx.BatchGetForUpdate(ctx, keyList("child")) // the statement reads at a later timestamp
			w.NoErr(errors.Join(err, tx.Statement(ctx, func(ctx context.Context) error {
				pairs, err := tx.BatchGet(ctx, keyList("parent"))
				require.Len(w, pairs, len(value))
				return err
			})))
			commitPairs(w, db, "parent", "")
			_, err = tx.Lock(ctx, keyList("parent"), tikvx.Shared())
			if err = finishTxn(w, tx, err); value == "" {
				w.NoErr(err)
			} else {
				require.ErrorIs(w, err, tikvx.ErrConflict)
			}
		})
	}
}

func TestSharedLockOfWrittenKeyIsExclusive(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx, tx, other := w.Context(), beginLocking(w, db), beginLocking(w, db, "order/7/2")
		w.NoErr(errors.Join(tx.Put(b("customer/7"), b("new address")), tx.Insert(b("order/7/1"), b("bolts"))))
		value, err := tx.GetForUpdate(ctx, b("customer/7"), tikvx.Shared())
		w.NoErr(err)
		require.Equal(w, "new address", string(value))
		_, err = other.Lock(ctx, keyList("customer/7"), tikvx.Shared(), tikvx.NoWait())
		require.ErrorIs(w, finishTxn(w, other, err), tikvx.ErrLocked)
		w.NoErr(finishTxn(w, tx, tx.Put(b("customer/7"), b("newer address"))))
	})
}

// Each call locks the newest version of "balance" and then fails. The application continues with the older value that
// it has read, so its commit must fail.
func TestFailedLockDoesNotHideAWriteConflict(t *testing.T) {
	t.Parallel()
	both := keyList("balance", "busy")
	for name, fail := range map[string]func(context.Context, *simtest.World, *tikvx.Txn, func()) error{
		"OnlyIfExists": func(ctx context.Context, w *simtest.World, tx *tikvx.Txn, proceed func()) error {
			_, err := tx.BatchGetForUpdate(ctx, both, tikvx.OnlyIfExists(), tikvx.NoWait())
			require.ErrorIs(w, err, tikvx.ErrLocked)
			proceed()
			return nil
		},
		"ErrKeyExists in a Statement": func(ctx context.Context, w *simtest.World, tx *tikvx.Txn, proceed func()) error {
			return tx.Statement(ctx, func(ctx context.Context) error {
				before := tx.Savepoint()
				w.NoErr(tx.Insert(b("taken"), b("mine")))
				_, err := tx.BatchGetForUpdate(ctx, keyList("balance", "taken"))
				require.ErrorIs(w, err, tikvx.ErrKeyExists)
				w.NoErr(before.Rollback())
				proceed()
				return nil
			})
		},
		"after a failed Statement": func(ctx context.Context, w *simtest.World, tx *tikvx.Txn, proceed func()) error {
			require.Error(w, tx.Statement(ctx, func(ctx context.Context) error { return lock(ctx, tx, "balance") }))
			_, err := tx.BatchGetForUpdate(ctx, both, tikvx.NoWait())
			require.ErrorIs(w, err, tikvx.ErrLocked)
			proceed()
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				ctx := w.Context()
				commitPairs(w, db, "balance", "100", "busy", "x", "taken", "x")
				holder, tx := beginLocking(w, db, "busy"), beginLocking(w, db)
				balance, err := tx.Get(ctx, b("balance"))
				w.NoErr(err)
				commitPairs(w, db, "balance", "100+50")
				err = fail(ctx, w, tx, func() { w.NoErr(tx.Put(b("balance"), append(balance, "+1"...))) })
				require.ErrorIs(w, finishTxn(w, tx, err), tikvx.ErrConflict)
				require.Equal(w, "100+50", newestValue(w, db, "balance"))
				w.NoErr(holder.Rollback(ctx))
			})
		})
	}
}

func TestFailedLockLeavesReadsRepeatable(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		commitPairs(w, db, "balance", "100", "busy", "x")
		holder, tx := beginLocking(w, db, "busy"), beginReading(w, db)
		commitPairs(w, db, "balance", "150")
		_, err := tx.BatchGetForUpdate(ctx, keyList("balance", "busy"), tikvx.OnlyIfExists(), tikvx.NoWait())
		require.ErrorIs(w, err, tikvx.ErrLocked)
		value, err := tx.Get(ctx, b("balance"))
		w.NoErr(errors.Join(err, holder.Rollback(ctx)))
		require.Equal(w, "100", string(value))
		require.Zero(w, storedLocks(w))
	})
}

// The statement reads at a later timestamp than the transaction, and on a different store than the one that commits.
func TestCausalCommitFollowsStatementReads(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{Splits: keyList("m")}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		tx, err := w.Client("fast", app.FastCommits()).Begin(ctx, tikvx.Pessimistic(), tikvx.CausalConsistency())
		w.NoErr(err)
		_, err = tx.BatchGet(ctx, keyList("z"))
		w.NoErr(err)
		require.ErrorIs(w, tx.Statement(ctx, func(ctx context.Context) error {
			return errors.Join(lock(ctx, tx, "y"), errGivenUp) // the next statement takes a new timestamp
		}), errGivenUp)
		var read tikvx.Commit
		w.NoErr(db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("z"), b("new")) },
			tikvx.ReportCommit(&read)))
		w.NoErr(tx.Statement(ctx, func(ctx context.Context) error {
			value, err := tx.Get(ctx, b("z"))
			return errors.Join(err, tx.Put(b("a"), value))
		}))
		commit, err := tx.Commit(ctx)
		w.NoErr(err)
		require.Greater(w, commit.TS, read.TS)
	})
}

func TestReturnedKeysBelongToTheCaller(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		commitPairs(w, db, "a", "1", "b", "1")
		tx := beginLocking(w, db)
		for _, written := range []bool{false, true} {
			keys := keyList("a", "b")
			pairs, err := tx.BatchGetForUpdate(ctx, keys)
			w.NoErr(err)
			require.Len(w, pairs, 2, "written: %v", written)
			for i := range pairs {
				pairs[i].Key[0], pairs[i].Value[0], keys[i][0] = '?', '?', '?'
			}
			w.NoErr(tx.Put(b("a"), b("2")))
		}
		value, err := tx.Get(ctx, b("b"))
		require.Equal(w, "1", string(value))
		w.NoErr(finishTxn(w, tx, err))
		require.Equal(w, "2", newestValue(w, db, "a"))
		time.Sleep(time.Second)
		require.Zero(w, storedLocks(w))
	})
}

func TestScanFollowsTheLocksOfItsLoopWithAnyPageSize(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 2, 100} {
		for want, order := range map[string]app.ScanOption{
			"a=1 b=2 c=2 e=own f=2 g=1": nil, "g=1 f=2 e=own c=2 b=2 a=1": app.Reverse(),
		} {
			c := newCluster(t)
			c.put("a=1", "c=1", "d=1", "g=1")
			c.inTxn(func(ctx context.Context, tx *app.Txn) {
				require.NoError(t, errors.Join(putPairs(tx, "e=own"), lock(ctx, tx, "e")))
				require.NoError(t, c.db.Update(ctx, func(_ context.Context, other *app.Txn) error {
					return errors.Join(putPairs(other, "b=2", "c=2", "f=2"), other.Delete(b("d")))
				}))
				var pairs app.Pairs
				for kv, err := range tx.Scan(ctx, app.PageSize(size), order) {
					require.NoError(t, err)
					if pairs = append(pairs, kv); len(pairs) == 1 {
						require.NoError(t, errorOf(tx.BatchGetForUpdate(ctx, keyList("b", "c", "d", "e", "f"))))
					}
				}
				require.Equal(t, want, formatPairs(pairs), "pages of %d", size)
			}, app.Pessimistic())
		}
	}
}
