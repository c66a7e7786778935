package simtest

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// transact is Update or Batch.
type transact func(context.Context, func(context.Context, *app.Txn) error) error

func updateOf(db *app.Client) transact {
	return func(ctx context.Context, fn func(context.Context, *app.Txn) error) error { return db.Update(ctx, fn) }
}

func batchOf(db *app.Client) transact { return db.Batch }

// bookBesideCancellation returns a test in which ada books a seat while its owner gives it up. Unless resets is set,
// her function keeps its flag from an earlier run.
func bookBesideCancellation(callOf func(*app.Client) transact, resets bool) Test {
	return func(w *World, db *app.Client) {
		seat, taken := []byte("seat"), false
		w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *app.Txn) error { return tx.Put(seat, []byte("bob")) }))
		w.Go("ada", func(ctx context.Context) error {
			return callOf(db)(ctx, func(ctx context.Context, tx *app.Txn) error {
				taken = taken && !resets
				if exists, err := tx.Exists(ctx, seat); err != nil || exists {
					taken = exists
					return err
				}
				return tx.Put(seat, []byte("ada"))
			})
		})
		w.Go("bob", func(ctx context.Context) error {
			return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Delete(seat) })
		})
		w.Wait()
		if owner, _ := db.Get(w.Context(), seat); taken && string(owner) == "ada" {
			w.Errorf("ada was told that the seat is taken, and has booked it")
		}
	}
}

func TestConflictsFindAFlagThatBatchDoesNotReset(t *testing.T) {
	cfg, test := sim.Config{Faults: sim.FaultsOf(sim.FaultConflict)}, bookBesideCancellation(batchOf, false)
	out := &fakeReporter{}
	newTestSession(t, out, cfg, settings{seeds: 20}, t.TempDir()+"/log", test).run()
	require.Contains(t, out.String(), "ada was told that the seat is taken")
	require.Contains(t, out.String(), "batch runs repeated\n")

	passUnder(t, sim.FaultConflict, bookBesideCancellation(batchOf, true))
	passUnder(t, sim.FaultConflict, bookBesideCancellation(updateOf, false))
}

func TestConflictsRepeatRunsWithoutWritesOnlyWhereBatchCan(t *testing.T) {
	errOwn, errUnknown := errors.New("own"), &app.Error{Code: app.ErrUnavailable, Outcome: app.Unknown}
	passUnder(t, sim.FaultConflict, func(w *World, db *app.Client) {
		locking := w.Client("locking", app.WithTxnDefaults(app.Pessimistic()))
		w.Go("ada", func(ctx context.Context) error {
			runsOf := func(call transact, result error) (runs int) {
				require.Equal(w, result, call(ctx, func(context.Context, *app.Txn) error { runs++; return result }))
				return runs
			}
			w.Sometimes("a run without writes is repeated", runsOf(db.Batch, nil) > 1)
			w.Sometimes("a run that fails is repeated", runsOf(db.Batch, errOwn) > 1)
			require.Equal(w, 1, runsOf(db.Batch, errUnknown))
			for _, call := range []transact{updateOf(db), locking.Batch} {
				require.Equal(w, 1, runsOf(call, nil))
				require.Equal(w, 1, runsOf(call, errOwn))
			}
			return nil
		})
	})
}
