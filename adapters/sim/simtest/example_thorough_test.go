// docs/modelchecking.md shows this file, from its imports on.

package simtest_test

import (
	"context"
	"errors"
	"testing"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app/lease"
)

func TestSeatIsSoldOnce(t *testing.T) {
	bounds := sim.Bounds{Thorough: true, Reduce: true, Expiries: 1}
	simtest.Exhaust(t, sim.Config{}, bounds, func(w *simtest.World, db *tikvx.Client) {
		var sold [2]bool
		for i, buyer := range []string{"ada", "bob"} {
			w.Go(buyer, func(ctx context.Context) error {
				l, err := lease.TryAcquire(ctx, db, []byte("lock"))
				if err != nil {
					return nil // the other buyer has the lease
				}
				err = db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) error {
					_, err := s.Get(ctx, []byte("seat")) // db.Get could miss the previous holder's commit
					return err
				})
				if errors.Is(err, tikvx.ErrNotFound) {
					err = l.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
						return tx.Put([]byte("seat"), []byte(buyer))
					})
					sold[i] = err == nil
				}
				return l.Release(ctx)
			})
		}
		w.Wait()
		if sold[0] && sold[1] {
			w.Errorf("the seat was sold twice")
		}
	})
}
