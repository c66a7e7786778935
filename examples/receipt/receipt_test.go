// Package receipt checks a small protocol with every pair of lost messages; see docs/modelchecking.md.
package receipt

import (
	"context"
	"errors"
	"flag"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

var planted = flag.Bool("planted", false, "write the receipt in a transaction of its own, which is a mistake")

var coins, receipt = []byte("coins"), []byte("receipt")

// deposit adds a coin unless the receipt exists, so that it can be repeated after any error.
func deposit(ctx context.Context, db *tikvx.Client) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	err := db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
		if _, err := tx.Get(ctx, receipt); !errors.Is(err, tikvx.ErrNotFound) {
			return err // nil if the deposit is done
		}
		v, err := tx.Get(ctx, coins)
		if err != nil && !errors.Is(err, tikvx.ErrNotFound) {
			return err
		}
		if err := tx.Put(coins, append(v, 'o')); err != nil || *planted {
			return err
		}
		return tx.Put(receipt, []byte("done"))
	})
	if err != nil || !*planted {
		return err
	}
	return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(receipt, []byte("done")) })
}

func TestDepositedOnce(t *testing.T) {
	lossy := sim.Config{Faults: sim.FaultsOf(sim.FaultRequestLost, sim.FaultReplyLost)}
	bounds := sim.Bounds{Sites: []sim.Site{sim.SiteRequestLost, sim.SiteReplyLost}, Depth: 100, Most: 2}
	simtest.Exhaust(t, lossy, bounds, func(w *simtest.World, db *tikvx.Client) {
		w.Go("ada", func(ctx context.Context) error {
			for {
				err := deposit(ctx, db)
				w.Logf("deposit: %v", tikvx.OutcomeOf(err))
				if err == nil || ctx.Err() != nil {
					return err
				}
			}
		})
		w.Wait()
		v, err := db.SnapshotAt(tikvx.MaxTimestamp).Get(w.Context(), coins)
		w.NoErr(err)
		if len(v) != 1 {
			w.Errorf("%d coins after one deposit", len(v))
		}
	})
}
