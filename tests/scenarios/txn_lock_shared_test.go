package scenarios_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

var parent = [][]byte{[]byte("parent")}

// beginChild begins a transaction that inserts a key and takes a shared lock on the parent key.
func beginChild(ctx context.Context, w *simtest.World, db *app.Client, key string, opts ...app.LockOption) *app.Txn {
	tx, err := db.Begin(ctx, app.Pessimistic())
	require.NoError(w, err)
	require.NoError(w, tx.Insert([]byte(key), []byte("child")))
	_, err = tx.Lock(ctx, parent, append(opts, app.Shared())...)
	require.NoError(w, err)
	return tx
}

// sharedLockKinds returns the kind of each shared lock on the parent key.
func sharedLockKinds(w *simtest.World) (kinds []ports.LockKind) {
	w.Do(func(world *sim.World) {
		for _, l := range world.Engine().Lock(parent[0]).Shared() {
			kinds = append(kinds, l.Kind)
		}
	})
	return kinds
}

// Three transactions share a lock. An exclusive lock waits until all have committed or rolled back, and blocks new
// shared locks while it waits.
func TestExclusiveLockWaitsForAllSharedLocks(t *testing.T) {
	t.Parallel()
	for name, commits := range map[string]bool{"commit": true, "rollback": false} {
		t.Run(name, func(t *testing.T) {
			runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
				require.NoError(w, put(ctx, db, "parent", "1"))
				txns := []*app.Txn{
					beginChild(ctx, w, db, "a"), beginChild(ctx, w, db, "b"), beginChild(ctx, w, w.Client("other"), "z"),
				}
				require.Equal(w, slices.Repeat([]ports.LockKind{ports.KindPessimisticLock}, 3), sharedLockKinds(w))
				s, err := db.Snapshot(ctx)
				require.NoError(w, err)
				require.Equal(w, "parent=1", scanText(w, s.Scan(ctx)), "reads take no notice")

				freed := time.Time{}
				w.Go("owner", func(ctx context.Context) error {
					return w.Client("owner").Update(ctx, func(ctx context.Context, tx *app.Txn) error {
						_, err := tx.GetForUpdate(ctx, parent[0])
						freed = time.Now()
						return cmp.Or(err, tx.Delete(parent[0]))
					}, app.Pessimistic())
				})
				time.Sleep(30 * time.Second) // heartbeats keep the locks alive
				late, err := db.Begin(ctx, app.Pessimistic())
				require.NoError(w, err)
				require.NoError(w, late.Put([]byte("late"), []byte("1")))
				_, err = late.Lock(ctx, parent, app.Shared(), app.NoWait())
				require.ErrorIs(w, err, app.ErrLocked, "no transaction joins the locks once they are waited for")
				require.NoError(w, late.Rollback(ctx))
				for i, tx := range txns {
					require.Zero(w, freed)
					require.Len(w, sharedLockKinds(w), 3-i)
					if !commits {
						require.NoError(w, tx.Rollback(ctx))
						continue
					}
					_, err := tx.Commit(ctx)
					require.NoError(w, err)
					time.Sleep(100 * time.Millisecond) // secondary keys are committed in the background
				}
				w.Wait()
				require.NotZero(w, freed)
				s, err = db.Snapshot(ctx)
				require.NoError(w, err)
				want := ""
				if commits {
					want = "a=child b=child z=child"
				}
				require.Equal(w, want, scanText(w, s.Scan(ctx)))
			})
		})
	}
}

// A shared lock waits for an exclusive lock, and then sees its holder's writes.
func TestSharedLockWaitsForAnExclusiveLock(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "parent", "1"))
		owner, err := db.Begin(ctx, app.Pessimistic())
		require.NoError(w, err)
		_, err = owner.Lock(ctx, parent)
		require.NoError(w, err)
		require.NoError(w, owner.Delete(parent[0]))
		w.Go("child", func(ctx context.Context) error {
			return w.Client("other").Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				require.NoError(w, tx.Put([]byte("child"), []byte("1")))
				_, err := tx.GetForUpdate(ctx, parent[0], app.Shared(), app.NoWait())
				require.ErrorIs(w, err, app.ErrLocked)
				_, err = tx.GetForUpdate(ctx, parent[0], app.Shared())
				require.ErrorIs(w, err, app.ErrNotFound)
				return nil
			}, app.Pessimistic())
		})
		time.Sleep(10 * time.Second)
		_, err = owner.Commit(ctx)
		require.NoError(w, err)
		w.Wait()
	})
}

// The call returns the locked version, even if the first reply was lost. A store reports the key as absent if the
// transaction already holds the shared lock.
func TestSharedLockReturnsValues(t *testing.T) {
	t.Parallel()
	for _, script := range []string{"", "lose-reply verb=PessimisticLock"} {
		runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			require.NoError(w, put(ctx, db, "parent", "1", "z", "1"))
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			_, err = tx.Get(ctx, []byte("z"))
			require.NoError(w, err)
			require.NoError(w, put(ctx, db, "parent", "2"))
			_, err = tx.Lock(ctx, [][]byte{[]byte("a")})
			require.NoError(w, err)
			w.Script(script)
			value, err := tx.GetForUpdate(ctx, parent[0], app.Shared())
			require.NoError(w, err)
			require.Equal(w, "2", string(value), "the newest one")
			value, err = tx.Get(ctx, parent[0])
			require.NoError(w, err)
			require.Equal(w, "2", string(value))
			exist, err := tx.Lock(ctx, [][]byte{parent[0], []byte("none")}, app.Shared(), app.CheckExistence())
			require.NoError(w, err)
			require.Equal(w, app.Pairs{{Key: parent[0]}}, exist.Pairs)
			_, err = tx.Commit(ctx)
			require.NoError(w, err)
		})
	}
}

// A committed shared lock leaves a record that changes no value. A transaction that read the key before that commit can
// still take a shared lock. After a real write to the key, the transaction cannot.
func TestSharedLocksAreNoConflict(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, put(ctx, db, "parent", "1"))
		begin := func(key string) *app.Txn {
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			_, err = tx.Get(ctx, parent[0])
			require.NoError(w, err)
			require.NoError(w, tx.Put([]byte(key), []byte("1")))
			return tx
		}
		lucky, late := begin("b"), begin("c")
		_, err := beginChild(ctx, w, db, "a").Commit(ctx)
		require.NoError(w, err)
		time.Sleep(time.Second)
		_, err = lucky.Lock(ctx, parent, app.Shared())
		require.NoError(w, err)
		_, err = lucky.Commit(ctx)
		require.NoError(w, err)
		require.NoError(w, put(ctx, db, "parent", "2"))
		_, err = late.Lock(ctx, parent, app.Shared())
		require.ErrorIs(w, err, app.ErrConflict)
		require.NoError(w, late.Rollback(ctx))
	})
}

// The next writer of a key resolves a crashed client's shared lock, and waits for the shared locks of live clients. If
// the crashed client had committed, its writes remain.
func TestWriterResolvesSharedLockOfACrashedClient(t *testing.T) {
	t.Parallel()
	rivals := map[string]func(ctx context.Context, db *app.Client) error{
		"optimistic": func(ctx context.Context, db *app.Client) error { return put(ctx, db, "parent", "2") },
		"lock": func(ctx context.Context, db *app.Client) error {
			return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				_, err := tx.Lock(ctx, parent)
				return cmp.Or(err, tx.Put(parent[0], []byte("2")))
			}, app.Pessimistic())
		},
		"statement": func(ctx context.Context, db *app.Client) error {
			return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				return tx.Statement(ctx, func(ctx context.Context) error {
					_, err := tx.GetForUpdate(ctx, parent[0])
					return cmp.Or(err, tx.Put(parent[0], []byte("2")))
				})
			}, app.Pessimistic())
		},
	}
	for name, rival := range rivals {
		for _, commits := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", commits), func(t *testing.T) {
				runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
					require.NoError(w, put(ctx, db, "parent", "1"))
					dead, alive := beginChild(ctx, w, w.Client("dead"), "a"), beginChild(ctx, w, db, "b")
					w.Script("lose-request client=dead verb=TxnHeartBeat times=1000000")
					if commits {
						w.Script("lose-request client=dead verb=Commit nth=2 times=1000000")
						_, err := dead.Commit(ctx)
						require.NoError(w, err)
					}
					written := false
					w.Go("rival", func(ctx context.Context) error {
						err := rival(ctx, w.Client("rival"))
						written = err == nil
						return err
					})
					time.Sleep(25 * time.Second)
					require.False(w, written)
					require.Len(w, sharedLockKinds(w), 1)
					_, err := alive.Commit(ctx)
					require.NoError(w, err)
					w.Wait()
					s, err := db.Snapshot(ctx)
					require.NoError(w, err)
					want := "b=child parent=2"
					if commits {
						want = "a=child " + want
					}
					require.Equal(w, want, scanText(w, s.Scan(ctx)))
				})
			})
		}
	}
}

// A crashed client has left a shared lock on a transaction's primary key, so TiKV does not report the transaction's
// status. ResolveOutcome must still find the outcome.
func TestOutcomeIsResolvedDespiteSharedLocksOnThePrimary(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		tx, err := db.Begin(ctx)
		require.NoError(w, err)
		require.NoError(w, tx.Put(parent[0], []byte("1")))
		id, err := tx.ID()
		require.NoError(w, err)
		want, err := tx.Commit(ctx)
		require.NoError(w, err)
		beginChild(ctx, w, w.Client("dead"), "a")
		w.Script("lose-request client=dead verb=TxnHeartBeat times=1000000")
		asking, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		commit, err := w.Client("other").ResolveOutcome(asking, id)
		require.NoError(w, err)
		require.Equal(w, want.TS, commit.TS)
		require.Len(w, sharedLockKinds(w), 1, "the lookup does not wait for the shared lock to go")
	})
}

// A transaction that has lost a shared lock must not commit, because the key may have changed.
func TestLostSharedLockAbortsTheCommit(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		tx := beginChild(ctx, w, db, "a")
		w.Do(func(world *sim.World) {
			world.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
				Keys: parent, StartTS: tx.StartTS(), ForUpdateTS: ports.MaxTimestamp,
			}, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
		})
		_, err := tx.Commit(ctx)
		require.ErrorIs(w, err, app.ErrTxnAborted)
		require.Equal(w, app.Aborted, app.OutcomeOf(err))
		require.True(w, app.Retryable(err))
	})
}

func TestSharedLocksCommitInTwoPhases(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, _ *app.Client) {
		db := w.Client("fast", app.FastCommits())
		for _, shares := range []bool{false, true} {
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			require.NoError(w, tx.Put([]byte("a"), []byte("1")))
			_, err = tx.Lock(ctx, [][]byte{[]byte("a")})
			require.NoError(w, err)
			if shares {
				_, err = tx.Lock(ctx, parent, app.Shared())
				require.NoError(w, err)
				require.NoError(w, tx.AssertAbsent(parent[0]))
			}
			commit, err := tx.Commit(ctx)
			require.NoError(w, err)
			require.Equal(w, shares, commit.Mode == app.TwoPhase, commit.Mode)
		}
	})
}

// Calls that contradict a shared lock fail before any request is sent, and leave the transaction unchanged.
func TestCallsThatContradictASharedLockAreMisuse(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		refused := func(err error, text string) {
			require.ErrorIs(w, err, app.ErrMisuse)
			require.ErrorContains(w, err, text)
		}
		begin := func(opts ...app.TxnOption) *app.Txn {
			tx, err := db.Begin(ctx, opts...)
			require.NoError(w, err)
			return tx
		}
		lock := func(tx *app.Txn, opts ...app.LockOption) error {
			_, err := tx.Lock(ctx, parent, append(opts, app.Shared())...)
			return err
		}
		require.NoError(w, put(ctx, db, "parent", "1"))
		refused(lock(begin()), "Shared without Pessimistic")
		refused(lock(begin(app.Pipelined())), "Pipelined")

		tx := beginChild(ctx, w, db, "a")
		w.Script("lose-request times=1000000")
		refused(lock(tx, app.OnlyIfExists()), "omit OnlyIfExists or Shared")
		refused(tx.Statement(ctx, func(context.Context) error { return lock(tx) }), "Shared in a Statement")
		require.NoError(w, lock(tx), "it has the lock")
		w.Do(func(world *sim.World) { world.Heal() })
		_, err := tx.Commit(ctx)
		require.NoError(w, err)

		// An exclusive lock satisfies a call with Shared, and stays exclusive.
		tx = begin(app.Pessimistic())
		_, err = tx.Lock(ctx, parent)
		require.NoError(w, err)
		require.NoError(w, lock(tx))
		require.NoError(w, tx.Put(parent[0], []byte("2")))
		_, err = tx.Commit(ctx)
		require.NoError(w, err)
	})
}

// sharedLockHolders returns the start_ts of each holder of the parent's shared lock that Admin.Locks lists up to maxTS.
func sharedLockHolders(
	ctx context.Context, w *simtest.World, db *app.Client, maxTS ports.Timestamp,
) (list []ports.Timestamp) {
	for l, err := range db.Admin().Locks(ctx, app.KeyRange{Start: parent[0], End: []byte("parent0")}, maxTS) {
		require.NoError(w, err)
		for _, holder := range l.Shared {
			list = append(list, holder.StartTS)
		}
	}
	return list
}

// Admin.Locks lists all holders of a shared lock up to a timestamp. ResolveLocks removes only the locks of crashed
// clients.
func TestSharedLocksAreListedAndResolved(t *testing.T) {
	t.Parallel()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		w.Script("lose-request client=dead verb=TxnHeartBeat times=1000000")
		dead := w.Client("dead")
		txns := []*app.Txn{beginChild(ctx, w, dead, "a"), beginChild(ctx, w, dead, "b"), beginChild(ctx, w, db, "c")}
		var want []ports.Timestamp
		for _, tx := range txns {
			want = append(want, tx.StartTS())
			require.Equal(w, want, sharedLockHolders(ctx, w, db, tx.StartTS()))
		}
		time.Sleep(25 * time.Second)
		now, err := db.Timestamp(ctx)
		require.NoError(w, err)
		report, err := db.Admin().ResolveLocks(ctx, app.KeyRange{Start: parent[0]}, now)
		require.NoError(w, err)
		require.EqualValues(w, 2, report.Items)
		require.Equal(w, want[2:], sharedLockHolders(ctx, w, db, now))
		_, err = txns[2].Commit(ctx)
		require.NoError(w, err)
	})
}

// One key has more shared locks than fit in a page of ScanLock, which only TiKV 8.5 allows.
func TestSharedLocksBeyondOnePageAreListedAndResolved(t *testing.T) {
	t.Parallel()
	const n = 1100
	var listed, removed int
	runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
		h.w.Engine().SharedHolderLimit = n
		for i := range n {
			tx, err := beginAndLock(ctx, h.holder, fmt.Sprint("child", i))
			if err == nil {
				_, err = tx.Lock(ctx, parent, app.Shared())
			}
			if err != nil {
				return err
			}
		}
		h.process.Crash()
		h.task.Sleep(time.Minute)
		rest := app.KeyRange{Start: parent[0]}
		for l, err := range h.other.Admin().Locks(ctx, rest, ports.MaxTimestamp) {
			if err != nil {
				return err
			}
			listed += len(l.Shared)
		}
		report, err := h.other.Admin().ResolveLocks(ctx, rest, ports.MaxTimestamp)
		removed = report.Items
		return err
	})
	require.Equal(t, []int{n, n}, []int{listed, removed})
}

// A commit meets a lock whose holder is waiting for that commit. The commit must yield quickly, whether the lock is
// shared or exclusive.
func TestCommitDoesNotDeadlockWithASharedLock(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]app.LockOption{"exclusive": nil, "shared": {app.Shared()}} {
		t.Run(name, func(t *testing.T) {
			runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) { // regions begin at "" and "m"
				holder, err := db.Begin(ctx, app.Pessimistic())
				require.NoError(w, err)
				_, err = holder.Lock(ctx, [][]byte{[]byte("a")})
				require.NoError(w, err)
				_, err = holder.Lock(ctx, [][]byte{[]byte("b")}, opts...)
				require.NoError(w, err)
				w.Go("writer", func(ctx context.Context) error { return put(ctx, db, "b", "1", "z", "1") })
				time.Sleep(20 * time.Millisecond) // "z" is prewritten, and the commit waits for "b"
				began := time.Now()
				_, err = holder.Lock(ctx, [][]byte{[]byte("z")})
				require.NoError(w, err)
				require.Less(w, time.Since(began), 2*time.Second)
				_, err = holder.Commit(ctx)
				require.NoError(w, err)
				w.Wait()
			})
		})
	}
}

// shareLostPrimaries begins one transaction for each key. Each loses the lock on its own key, and then takes shared
// locks on the other keys.
func shareLostPrimaries(ctx context.Context, h *holderTest, keys ...string) ([]*app.Txn, error) {
	txns := make([]*app.Txn, len(keys))
	for i, k := range keys {
		var err error
		if txns[i], err = beginAndLock(ctx, h.holder, k); err != nil {
			return nil, err
		}
		h.w.Engine().PessimisticRollback(&ports.PessimisticRollbackRequest{
			Keys: [][]byte{[]byte(k)}, StartTS: txns[i].StartTS(), ForUpdateTS: ports.MaxTimestamp,
		}, mvcc.Extent{}, &ports.PessimisticRollbackReply{})
	}
	for i, tx := range txns {
		for j, k := range keys {
			if i == j {
				continue
			}
			if _, err := tx.Lock(ctx, [][]byte{[]byte(k)}, app.Shared()); err != nil {
				return nil, err
			}
		}
	}
	return txns, nil
}

// Crashed transactions have shared locks on each other's primaries, so TiKV reports the status of none of them. A
// writer backs off until the locks expire, and then gets the key. This also holds if the transactions crashed during
// their commits.
func TestSharedLocksOnLostPrimariesExpire(t *testing.T) {
	t.Parallel()
	for _, commit := range []bool{false, true} {
		runWithHolder(t, nil, func(ctx context.Context, h *holderTest) error {
			requests := countRequests(h.w, "waiter")
			db, _, err := embed.Tasks(h.w, "waiter", 3)
			txns, sharing := shareLostPrimaries(ctx, h, "a", "z")
			if err := errors.Join(err, sharing); err != nil {
				return err
			}
			if commit {
				require.NoError(t, h.w.Script("lose-request client=holder verb=BatchRollback times=1000"))
				for i, tx := range txns {
					require.NoError(t, tx.Put([]byte("az"[i:i+1]), []byte("1")))
					h.w.Go("commit", func(*sim.Task) { _, _ = tx.Commit(ctx) }) // the commit fails, or the client crashes first
				}
				h.task.Sleep(time.Second)
			}
			h.process.Crash()
			limited, cancel := embed.Context(h.w, time.Minute)
			defer cancel()
			if err := put(limited, db, "a", "1"); err != nil || requests.total() > 600 {
				return errors.Join(err, fmt.Errorf("the writer has sent %d requests", requests.total()))
			}
			return nil
		})
	}
}

// killLockOwner stops a client so that none of its later requests reaches a store.
func killLockOwner(w *simtest.World, name string, db *tikvx.Client) {
	w.Script("lose-request client=" + name + " times=1000000")
	ended, end := context.WithCancel(w.Context())
	end()
	_ = db.Close(ended)
}

// TiKV does not report the status of a transaction whose primary has shared locks. Here the primary is outside the
// range.
func TestResolveLocksRemovesLockWhosePrimaryIsShared(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{Splits: [][]byte{b("m")}}, func(w *simtest.World, db *tikvx.Client) {
		ctx, first, sharer := w.Context(), w.Client("first"), w.Client("sharer")
		w.Script("lose-request client=first verb=Prewrite primary times=1000")
		w.Go("commit", func(ctx context.Context) error {
			_ = first.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
				return errors.Join(tx.Put(b("a"), b("v")), tx.Put(b("z"), b("v")))
			})
			return nil
		})
		time.Sleep(100 * time.Millisecond)
		killLockOwner(w, "first", first)
		tx, err := sharer.Begin(ctx, tikvx.Pessimistic())
		w.NoErr(err)
		w.NoErr(tx.Put(b("b"), b("v")))
		_, err = tx.Lock(ctx, [][]byte{b("a")}, tikvx.Shared())
		w.NoErr(err)
		killLockOwner(w, "sharer", sharer)
		time.Sleep(time.Minute)
		report, err := db.Admin().ResolveLocks(ctx, tikvx.KeyRange{Start: b("m")}, tikvx.MaxTimestamp)
		w.NoErr(err)
		w.Do(func(s *sim.World) {
			if s.Lock(b("z")) != nil || report.Items != 1 {
				w.Errorf("ResolveLocks returned nil and %+v; the lock of the dead client: %+v", report, s.Lock(b("z")))
			}
		})
	})
}

// prewriteSharedCycle leaves two transactions that have prewritten a shared lock on each other's primary. Only another
// client library can do that, because this client prewrites its primary first.
func prewriteSharedCycle(w *simtest.World, db *tikvx.Client) {
	for _, k := range [][2]string{{"a", "z"}, {"z", "a"}} {
		ts, err := db.Timestamp(w.Context())
		w.NoErr(err)
		w.Do(func(s *sim.World) {
			s.Engine().PessimisticLock(&ports.PessimisticLockRequest{
				Mutations: []ports.Mutation{{Kind: ports.KindSharedPessimisticLock, Key: b(k[1])}},
				Primary:   b(k[0]), StartTS: ts, ForUpdateTS: ts, TTL: 3000, WaitTimeout: -1,
			}, &ports.PessimisticLockReply{})
			s.Engine().Prewrite(&ports.PrewriteRequest{
				Mutations: []ports.Mutation{{Kind: ports.KindSharedLock, Key: b(k[1])}}, Primary: b(k[0]), StartTS: ts,
				ForUpdateTS: ts, TTL: 3000, Actions: []ports.PessimisticAction{ports.DoPessimisticCheck},
			}, &ports.PrewriteReply{})
		})
	}
}

func TestCycleOfPrewrittenSharedLocksIsResolved(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		call func(context.Context, *tikvx.Client) error
		left int
	}{
		"writer": {func(ctx context.Context, db *tikvx.Client) error {
			return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("a"), b("v")) })
		}, 1},
		"GC": {func(ctx context.Context, db *tikvx.Client) error {
			_, err := db.Admin().GC(ctx, 10*time.Minute)
			return err
		}, 0},
		"ResolveLocks": {func(ctx context.Context, db *tikvx.Client) error {
			_, err := db.Admin().ResolveLocks(ctx, tikvx.KeyRange{}, tikvx.MaxTimestamp)
			return err
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
				prewriteSharedCycle(w, db)
				time.Sleep(20 * time.Minute)
				ctx, cancel := context.WithTimeout(w.Context(), 20*time.Minute)
				defer cancel()
				w.NoErr(c.call(ctx, db))
				var left []ports.Lock
				w.Do(func(s *sim.World) { left = s.Locks() })
				require.Len(w, left, c.left)
			})
		})
	}
}

// A live transaction has a shared lock on a committed transaction's primary. A reader must find the commit without
// aborting the live transaction.
func TestCommitIsFoundBeneathLiveSharedLock(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{Splits: [][]byte{b("m")}}, func(w *simtest.World, db *tikvx.Client) {
		ctx, first := w.Context(), w.Client("first")
		w.Script("lose-request client=first verb=Commit nth=2 times=1000")
		w.NoErr(first.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
			return errors.Join(tx.Put(b("a"), b("v")), tx.Put(b("z"), b("v")))
		}))
		killLockOwner(w, "first", first)
		sharer, err := w.Client("sharer").Begin(ctx, tikvx.Pessimistic())
		w.NoErr(err)
		w.NoErr(sharer.Put(b("b"), b("v")))
		_, err = sharer.Lock(ctx, [][]byte{b("a")}, tikvx.Shared())
		w.NoErr(err)

		snapshot, err := db.Snapshot(ctx)
		w.NoErr(err)
		value, err := snapshot.Get(ctx, b("z"))
		w.NoErr(err)
		require.Equal(w, "v", string(value))
		_, err = sharer.Commit(ctx)
		w.NoErr(err)
	})
}

// Two transactions wait for each other, through one shared lock or through two. TiKV 8.5 detects neither deadlock. On
// both versions one transaction gives way, Update retries it, and both commit.
func TestDeadlockThroughSharedLockEnds(t *testing.T) {
	t.Parallel()
	shared := []app.LockOption{app.Shared()}
	for _, c := range []struct {
		release bool
		// older and younger are the options of each transaction's first lock.
		older, younger []app.LockOption
		within         time.Duration
	}{
		{false, shared, nil, time.Second}, {false, shared, shared, time.Second},
		{true, shared, nil, 3 * time.Second}, {true, nil, shared, 4 * time.Second},
		{true, shared, shared, 3 * time.Second},
	} {
		run(t, sim.Config{TiKV85: c.release}, func(w *simtest.World, _ *app.Client) {
			began, deadlocks := time.Now(), 0
			update := func(own, first, second string, opts []app.LockOption) {
				db, pause := w.Client(own), 100*time.Millisecond
				w.Go(own, func(ctx context.Context) error {
					return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
						require.NoError(w, tx.Put(b(own), b("row")))
						_, err := tx.Lock(ctx, keyList(first), opts...)
						require.NoError(w, err)
						time.Sleep(pause)
						pause = 0
						var e *app.Error
						if _, err = tx.Lock(ctx, keyList(second)); errors.Is(err, app.ErrDeadlock) && errors.As(err, &e) {
							deadlocks++
							own := e.WaitChain[len(e.WaitChain)-1]
							require.Equal(w, tx.StartTS(), own.Waiter)
							require.Equal(w, second, string(own.Key))
						}
						return err
					}, app.Pessimistic())
				})
				time.Sleep(10 * time.Millisecond)
			}
			update("older", "parent", "counter", c.older)
			update("younger", "counter", "parent", c.younger)
			w.Wait()
			require.Equal(w, 1, deadlocks, c)
			require.Less(w, time.Since(began), c.within, c)
		})
	}
}

// A long wait for a shared lock is given up only on TiKV 8.5, and only by a transaction that holds a lock.
func TestLongWaitForSharedLockIsNoDeadlockWithoutLocks(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ release, holds bool }{{true, false}, {true, true}, {false, true}} {
		run(t, sim.Config{TiKV85: c.release}, func(w *simtest.World, db *app.Client) {
			ctx := w.Context()
			holder := beginChild(ctx, w, w.Client("holder"), "child")
			w.Go("holder", func(ctx context.Context) error {
				time.Sleep(20 * time.Second)
				return holder.Rollback(ctx)
			})
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			if c.holds {
				_, err = tx.Lock(ctx, keyList("other"))
				require.NoError(w, err)
			}
			if _, err = tx.Lock(ctx, parent); c.release && c.holds {
				require.ErrorIs(w, err, app.ErrDeadlock)
				require.ErrorContains(w, err, "presumed")
			} else {
				require.NoError(w, err, c)
			}
			require.NoError(w, tx.Rollback(ctx))
			w.Wait()
		})
	}
}

// A store restarts with a patch that panics at shared locks, before a call or while the call waits for the store. It
// gets no such request, which would be a violation. After its upgrade shared locks work again.
func TestStoreThatGoesBackGetsNoSharedLock(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct{ before, outage time.Duration }{
		"before the call":                 {2000 * ms, 50 * ms},
		"while the call retries":          {0, 50 * ms},
		"while the call waits for probes": {0, 5000 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{TiKV85: true, Stores: 1}, func(w *simtest.World, db *app.Client) {
				ctx := w.Context()
				tx := beginChild(ctx, w, db, "child")
				restartAs := func(version string) {
					w.Do(func(world *sim.World) {
						world.Crash(1)
						world.After(world.Now().Add(c.outage), func() {
							world.SetStoreVersion(1, version)
							world.Restart(1, "")
						})
					})
				}
				restartAs("8.5.5")
				time.Sleep(c.before)
				_, err := tx.Lock(ctx, keyList("k"), app.Shared())
				require.ErrorIs(w, err, app.ErrUnsupported)
				require.ErrorContains(w, err, "TiKV 8.5.5 is too old for shared locks")
				require.NoError(w, tx.Rollback(ctx))

				restartAs("8.5.7")
				time.Sleep(c.outage + ms)
				require.NoError(w, beginChild(ctx, w, db, "child").Rollback(ctx))
			})
		})
	}
}

// The leader crashes while a retried request waits for its version from PD, and another call notices that.
func TestSharedLockAvoidsAStoreThatFailedDuringTheVersionCheck(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, sim.Config{TiKV85: true})
	c.put("a=1", "k=1")
	leader, asked := c.leader(0), 0
	c.must(func(ctx context.Context) error {
		tx, err := beginAndLock(ctx, c.db, "a")
		if err != nil {
			return err
		}
		defer tx.Rollback(ctx)
		c.w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
			if x.To.Store != leader {
				return
			}
			if asked++; asked == 1 {
				x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultStaleCommand})
				c.w.DelayPD("client", 500*time.Millisecond)
				c.start(func(ctx context.Context) {
					c.w.Current().Sleep(100 * time.Millisecond)
					c.w.Crash(leader)
					_, _ = c.db.SnapshotAt(tx.StartTS()).Get(ctx, b("k"))
				})
			}
		})
		return errorOf(tx.Lock(ctx, keyList("k"), app.Shared()))
	})
	require.Equal(t, 1, asked)
}

// The region splits while a retried request waits for its version from PD, and another call notices that.
func TestSharedLockFollowsASplitDuringTheVersionCheck(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, sim.Config{TiKV85: true})
	c.put("a=1", "k=1")
	var regions []ports.RegionVersion
	c.must(func(ctx context.Context) error {
		tx, err := beginAndLock(ctx, c.db, "a")
		if err != nil {
			return err
		}
		defer tx.Rollback(ctx)
		c.w.Intercept(ports.VerbPessimisticLock, func(x *sim.Exchange) {
			regions = append(regions, x.Header.Region)
			if len(regions) > 1 {
				return
			}
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultStaleCommand})
			c.w.DelayPD("client", 500*time.Millisecond)
			c.start(func(ctx context.Context) {
				c.w.Current().Sleep(100 * time.Millisecond)
				require.True(t, c.w.Split(c.w.Boundary(b("c"))))
				require.NoError(t, errorOf(c.db.SnapshotAt(tx.StartTS()).Get(ctx, b("k"))))
			})
		})
		return errorOf(tx.Lock(ctx, keyList("k"), app.Shared()))
	})
	require.Len(t, regions, 2)
	require.NotEqual(t, regions[0], regions[1])
}
