package simtest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/lease"
)

func TestTTLEndsWithinAShorterDeadline(t *testing.T) {
	bounds := sim.Bounds{Thorough: true, Reduce: true, Expiries: 1}
	simtest.Exhaust(t, sim.Config{RawKeys: true}, bounds, func(w *simtest.World, db *app.Client) {
		w.Go("holder", func(ctx context.Context) error {
			lock := []byte("lock")
			w.NoErr(db.Raw().Put(ctx, lock, lock, app.TTL(15*time.Second)))
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, first := db.Raw().Get(ctx, lock)
			_, second := db.Raw().Get(ctx, lock)
			w.Sometimes("the lock expires after its check", first == nil && errors.Is(second, app.ErrNotFound))
			return nil
		})
	})
}

func TestLongLeaseEndsWithinAnUpdate(t *testing.T) {
	bounds := sim.Bounds{Thorough: true, Reduce: true, Expiries: 1}
	simtest.Exhaust(t, sim.Config{}, bounds, func(w *simtest.World, db *app.Client) {
		w.Go("leader", func(ctx context.Context) error {
			const ttl = 5 * time.Minute
			l, err := lease.TryAcquire(ctx, db, []byte("leader"), lease.TTL(ttl))
			w.NoErr(err)
			end, inTime := time.Now().Add(ttl), false
			w.NoErr(db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				inTime = time.Now().Before(end)
				return tx.Put([]byte("k"), []byte("v"))
			}))
			w.Sometimes("the lease expires between its check and the commit", inTime && time.Now().After(end))
			return l.Release(ctx)
		})
	})
}
