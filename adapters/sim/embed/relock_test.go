package embed_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// TestLostPrimaryIsLockedAgain: a store loses the lock on the primary. The transaction gets it back, unless the key was
// written meanwhile, which the next call reports.
func TestLostPrimaryIsLockedAgain(t *testing.T) {
	for _, written := range []bool{false, true} {
		calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			_, err = tx.Lock(ctx, [][]byte{[]byte("a")})
			require.NoError(w, err)
			loseLocks(w)
			if written {
				require.NoError(w, write(ctx, w.Client("other"), "a", "2"))
			}
			time.Sleep(5 * time.Second)
			w.Do(func(world *sim.World) { require.Len(w, world.Locks(), map[bool]int{false: 1}[written]) })
			if written {
				calls := everyCall(ctx, tx)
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

// TestLostPrimaryRunsAgain: Update runs a transaction again whose read has said that it cannot be committed any more.
func TestLostPrimaryRunsAgain(t *testing.T) {
	calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		runs := 0
		require.NoError(w, db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			if _, err := tx.GetForUpdate(ctx, []byte("a")); err != nil && !errors.Is(err, app.ErrNotFound) {
				return err
			}
			if runs++; runs == 1 {
				loseLocks(w)
				require.NoError(w, write(ctx, w.Client("other"), "a", "2"))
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

// TestLostSecondaryIsReported: all locks are lost. The next read says if any of their keys was written meanwhile.
func TestLostSecondaryIsReported(t *testing.T) {
	for written, want := range map[string]error{"z": app.ErrConflict, "unlocked": app.ErrNotFound} {
		calm(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(w, err)
			_, err = tx.BatchGetForUpdate(ctx, [][]byte{[]byte("a"), []byte("z")})
			require.NoError(w, err)
			loseLocks(w)
			require.NoError(w, write(ctx, w.Client("other"), written, "2"))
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

// everyCall uses a transaction in each way that can tell that it is lost.
func everyCall(ctx context.Context, tx *app.Txn) map[string]error {
	key := []byte("b")
	_, get := tx.Get(ctx, key)
	_, batchGet := tx.BatchGet(ctx, [][]byte{key})
	_, lock := tx.Lock(ctx, [][]byte{key})
	errs := map[string]error{
		"get": get, "batch get": batchGet, "lock": lock, "put": tx.Put(key, key), "insert": tx.Insert(key, key),
		"delete": tx.Delete(key), "delete range": tx.DeleteRange(ctx, app.PrefixRange(key)),
		"savepoint": tx.Savepoint().Rollback(),
		"statement": tx.Statement(ctx, func(context.Context) error { return nil }),
	}
	for _, err := range tx.Scan(ctx) {
		errs["scan"] = err
	}
	return errs
}
