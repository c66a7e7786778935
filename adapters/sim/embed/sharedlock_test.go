package embed_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

var parent = [][]byte{[]byte("parent")}

// child begins a transaction that has inserted a key, and locks the parent with others.
func child(ctx context.Context, w *simtest.World, db *app.Client, key string, opts ...app.LockOption) *app.Txn {
	tx, err := db.Begin(ctx, app.Pessimistic())
	require.NoError(w, err)
	require.NoError(w, tx.Insert([]byte(key), []byte("child")))
	_, err = tx.Lock(ctx, parent, append(opts, app.Shared())...)
	require.NoError(w, err)
	return tx
}

// sharers returns the kinds of the locks on the parent.
func sharers(w *simtest.World) (kinds []ports.LockKind) {
	w.Do(func(world *sim.World) {
		for _, l := range world.Engine().Lock(parent[0]).Shared() {
			kinds = append(kinds, l.Kind)
		}
	})
	return kinds
}

// TestSharedLocks: transactions lock a key at the same time. One that wants it for itself waits for the last of them,
// whether they are committed or not, and keeps others out while it waits.
func TestSharedLocks(t *testing.T) {
	for name, commits := range map[string]bool{"commit": true, "rollback": false} {
		t.Run(name, func(t *testing.T) {
			calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
				require.NoError(w, write(ctx, db, "parent", "1"))
				txns := []*app.Txn{child(ctx, w, db, "a"), child(ctx, w, db, "b"), child(ctx, w, w.Client("other"), "z")}
				require.Equal(w, slices.Repeat([]ports.LockKind{ports.KindPessimisticLock}, 3), sharers(w))
				s, err := db.Snapshot(ctx)
				require.NoError(w, err)
				require.Equal(w, "parent=1", scanned(w, s.Scan(ctx)), "reads take no notice")

				freed := time.Time{}
				w.Go("owner", func(ctx context.Context) error {
					return w.Client("owner").Update(ctx, func(ctx context.Context, tx *app.Txn) error {
						_, err := tx.GetForUpdate(ctx, parent[0])
						freed = time.Now()
						return errorsOr(err, tx.Delete(parent[0]))
					}, app.Pessimistic())
				})
				time.Sleep(30 * time.Second) // the locks are kept alive
				late, err := db.Begin(ctx, app.Pessimistic())
				require.NoError(w, err)
				require.NoError(w, late.Put([]byte("late"), []byte("1")))
				_, err = late.Lock(ctx, parent, app.Shared(), app.NoWait())
				require.ErrorIs(w, err, app.ErrLocked, "no transaction joins the locks once they are waited for")
				require.NoError(w, late.Rollback(ctx))
				for i, tx := range txns {
					require.Zero(w, freed)
					require.Len(w, sharers(w), 3-i)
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
				require.Equal(w, want, scanned(w, s.Scan(ctx)))
			})
		})
	}
}

func errorsOr(err, other error) error {
	if err != nil {
		return err
	}
	return other
}

// TestSharedLockWaits: a shared lock waits for a transaction that has the key for itself, and finds what it has done.
func TestSharedLockWaits(t *testing.T) {
	calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, write(ctx, db, "parent", "1"))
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

// TestSharedLockReturnsValues: the locked version is returned, also when the answer to the request was lost. A store
// says of a lock that the transaction has already that the key is absent.
func TestSharedLockReturnsValues(t *testing.T) {
	for _, script := range []string{"", "lose-reply verb=PessimisticLock"} {
		calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			require.NoError(w, write(ctx, db, "parent", "1", "z", "1"))
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			_, err = tx.Get(ctx, []byte("z"))
			require.NoError(w, err)
			require.NoError(w, write(ctx, db, "parent", "2"))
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

// TestSharedLocksAreNoConflict: a committed shared lock leaves a version behind that has changed nothing. A transaction
// that has read the key before can lock it nevertheless; one that is overtaken by a write cannot.
func TestSharedLocksAreNoConflict(t *testing.T) {
	calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		require.NoError(w, write(ctx, db, "parent", "1"))
		begin := func(key string) *app.Txn {
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			_, err = tx.Get(ctx, parent[0])
			require.NoError(w, err)
			require.NoError(w, tx.Put([]byte(key), []byte("1")))
			return tx
		}
		lucky, late := begin("b"), begin("c")
		_, err := child(ctx, w, db, "a").Commit(ctx)
		require.NoError(w, err)
		time.Sleep(time.Second)
		_, err = lucky.Lock(ctx, parent, app.Shared())
		require.NoError(w, err)
		_, err = lucky.Commit(ctx)
		require.NoError(w, err)
		require.NoError(w, write(ctx, db, "parent", "2"))
		_, err = late.Lock(ctx, parent, app.Shared())
		require.ErrorIs(w, err, app.ErrConflict)
		require.NoError(w, late.Rollback(ctx))
	})
}

// TestSharedLockOfDeadClient: the locks of a dead client are removed by the next writer of the key, while those of
// others stay. If it had committed, the key is left as that says.
func TestSharedLockOfDeadClient(t *testing.T) {
	rivals := map[string]func(ctx context.Context, db *app.Client) error{
		"optimistic": func(ctx context.Context, db *app.Client) error { return write(ctx, db, "parent", "2") },
		"lock": func(ctx context.Context, db *app.Client) error {
			return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				_, err := tx.Lock(ctx, parent)
				return errorsOr(err, tx.Put(parent[0], []byte("2")))
			}, app.Pessimistic())
		},
		"statement": func(ctx context.Context, db *app.Client) error {
			return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				return tx.Statement(ctx, func(ctx context.Context) error {
					_, err := tx.GetForUpdate(ctx, parent[0])
					return errorsOr(err, tx.Put(parent[0], []byte("2")))
				})
			}, app.Pessimistic())
		},
	}
	for name, rival := range rivals {
		for _, commits := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", commits), func(t *testing.T) {
				calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
					require.NoError(w, write(ctx, db, "parent", "1"))
					dead, alive := child(ctx, w, w.Client("dead"), "a"), child(ctx, w, db, "b")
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
					require.Len(w, sharers(w), 1)
					_, err := alive.Commit(ctx)
					require.NoError(w, err)
					w.Wait()
					s, err := db.Snapshot(ctx)
					require.NoError(w, err)
					want := "b=child parent=2"
					if commits {
						want = "a=child " + want
					}
					require.Equal(w, want, scanned(w, s.Scan(ctx)))
				})
			})
		}
	}
}

// TestOutcomeBehindSharedLocks: the outcome of a transaction is found although a dead client has left a shared lock on
// its primary key, which keeps TiKV from answering.
func TestOutcomeBehindSharedLocks(t *testing.T) {
	calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		tx, err := db.Begin(ctx)
		require.NoError(w, err)
		require.NoError(w, tx.Put(parent[0], []byte("1")))
		id, err := tx.ID()
		require.NoError(w, err)
		want, err := tx.Commit(ctx)
		require.NoError(w, err)
		child(ctx, w, w.Client("dead"), "a")
		w.Script("lose-request client=dead verb=TxnHeartBeat times=1000000")
		asking, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		commit, err := w.Client("other").ResolveOutcome(asking, id)
		require.NoError(w, err)
		require.Equal(w, want.TS, commit.TS)
		require.Len(w, sharers(w), 1, "the lookup does not wait for the shared lock to go")
	})
}

// TestSharedLockIsLost: a transaction whose shared lock is gone is not committed, since others may have changed the
// key.
func TestSharedLockIsLost(t *testing.T) {
	calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		tx := child(ctx, w, db, "a")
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

// TestSharedLocksCommitInTwoPhases, also if the client may commit with fewer requests.
func TestSharedLocksCommitInTwoPhases(t *testing.T) {
	calm(t, func(ctx context.Context, w *simtest.World, _ *app.Client) {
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

// TestSharedMisuse: what contradicts a shared lock is refused before anything is sent, and leaves the transaction as it
// is.
func TestSharedMisuse(t *testing.T) {
	calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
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
		require.NoError(w, write(ctx, db, "parent", "1"))
		refused(lock(begin()), "Shared without Pessimistic")
		refused(lock(begin(app.Pipelined())), "Pipelined")
		tx := begin(app.Pessimistic())
		refused(lock(tx), "Shared before anything is written")
		require.NoError(w, tx.Rollback(ctx))

		tx = child(ctx, w, db, "a")
		w.Script("lose-request times=1000000")
		refused(tx.Put(parent[0], []byte("2")), "both locked with Shared and written")
		refused(tx.Insert(parent[0], []byte("2")), "both locked with Shared and written")
		refused(tx.Delete(parent[0]), "both locked with Shared and written")
		refused(lock(tx, app.OnlyIfExists()), "both Shared and OnlyIfExists")
		_, err := tx.Lock(ctx, parent)
		refused(err, "locked both with Shared and without it")
		refused(tx.Statement(ctx, func(context.Context) error { return lock(tx) }), "Shared in a Statement")
		require.NoError(w, lock(tx), "it has the lock")
		w.Do(func(world *sim.World) { world.Heal() })
		refused(tx.DeleteRange(ctx, app.KeyRange{}), "both locked with Shared and written")
		_, err = tx.Commit(ctx)
		require.NoError(w, err)

		// A lock that is not shared is enough, and stays.
		tx = begin(app.Pessimistic())
		_, err = tx.Lock(ctx, parent)
		require.NoError(w, err)
		require.NoError(w, lock(tx))
		require.NoError(w, tx.Put(parent[0], []byte("2")))
		_, err = tx.Commit(ctx)
		require.NoError(w, err)
	})
}

// holders returns the transactions that share the lock on the parent, up to a timestamp, as it is listed.
func holders(ctx context.Context, w *simtest.World, db *app.Client, maxTS ports.Timestamp) (list []ports.Timestamp) {
	for l, err := range db.Admin().Locks(ctx, app.KeyRange{Start: parent[0], End: []byte("parent0")}, maxTS) {
		require.NoError(w, err)
		for _, holder := range l.Shared {
			list = append(list, holder.StartTS)
		}
	}
	return list
}

// TestSharedLocksAreListedAndResolved: of a key that many have locked, all holders are listed, up to a timestamp, and
// only the locks of dead clients are removed.
func TestSharedLocksAreListedAndResolved(t *testing.T) {
	calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		w.Script("lose-request client=dead verb=TxnHeartBeat times=1000000")
		dead := w.Client("dead")
		txns := []*app.Txn{child(ctx, w, dead, "a"), child(ctx, w, dead, "b"), child(ctx, w, db, "c")}
		var want []ports.Timestamp
		for _, tx := range txns {
			want = append(want, tx.StartTS())
			require.Equal(w, want, holders(ctx, w, db, tx.StartTS()))
		}
		time.Sleep(25 * time.Second)
		now, err := db.Timestamp(ctx)
		require.NoError(w, err)
		report, err := db.Admin().ResolveLocks(ctx, app.KeyRange{Start: parent[0]}, now)
		require.NoError(w, err)
		require.EqualValues(w, 2, report.Items)
		require.Equal(w, want[2:], holders(ctx, w, db, now))
		_, err = txns[2].Commit(ctx)
		require.NoError(w, err)
	})
}

// TestMoreSharersThanAPage: all locks on a key are listed and removed, also if a page of locks is too short for them.
func TestMoreSharersThanAPage(t *testing.T) {
	const n = 1100
	var listed, removed int
	holding(t, nil, func(ctx context.Context, h *holdingTest) error {
		for i := range n {
			tx, err := lockFor(ctx, h.holder, fmt.Sprint("child", i))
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
