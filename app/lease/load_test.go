package lease

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestHoldersOwnLoadDoesNotEndItsLease(t *testing.T) {
	for name, opt := range map[string]app.ClientOption{
		"quota": app.WithResourceGroup("small"), "store limit": app.WithStoreLimit(1),
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w *world) {
				w.Do(func(c *sim.World) { c.SetResourceGroup(ports.ResourceGroup{Name: "small", FillRate: 5}) })
				w.Script("delay by=300ms verb=Prewrite times=1000")
				db := w.Client("cat", opt, app.FastCommits())
				l := w.acquire(db)
				ctx, cancel := context.WithTimeout(w.ctx, ttl)
				defer cancel()
				for i := range 12 {
					w.Go(fmt.Sprint("writer", i), func(context.Context) error {
						for ctx.Err() == nil {
							_ = db.Update(ctx, func(_ context.Context, tx *app.Txn) error { // only the load matters
								return tx.Put(fmt.Append(nil, "a", i), make([]byte, 1024))
							})
							time.Sleep(100 * time.Millisecond)
						}
						return nil
					})
				}
				w.Wait()
				w.NoErr(context.Cause(l.Context()))
				w.release(l)
			})
		})
	}
}

// The leader may be the one who deletes data.
func TestLeaseWorksOnAlmostFullDisks(t *testing.T) {
	run(t, func(w *world) {
		w.Do(func(c *sim.World) {
			for _, s := range c.Stores() {
				c.SetDisk(s.ID, sim.DiskAlmostFull)
			}
		})
		l, err := TryAcquire(w.ctx, w.ada, []byte(leaseKey), TTL(ttl))
		w.NoErr(err)
		time.Sleep(pastTTL)
		w.NoErr(l.Update(w.ctx, writeToken(l), app.AllowDiskFull()))
		w.release(l)
	})
}

func TestEachOfManyCandidatesLeadsOnce(t *testing.T) {
	candidates := 20
	if testing.Short() {
		candidates = 5
	}
	for name, opt := range map[string]app.TxnOption{
		"optimistic": nil, "pessimistic": app.Pessimistic(), "causal": app.CausalConsistency(),
	} {
		t.Run(name, func(t *testing.T) {
			runBoth(t, func(w *world) { w.leadInTurn(candidates, opt) })
		})
	}
}

// leadInTurn starts candidates at the same moment, whose transactions have a default option. Each leads once, without
// a loss.
func (w *world) leadInTurn(candidates int, opt app.TxnOption) {
	db := w.Client("cat", append(w.clientOptions, app.WithTxnDefaults(opt))...)
	for i := range candidates {
		w.Go(fmt.Sprint("candidate", i), func(ctx context.Context) error {
			return Lead(ctx, db, []byte(leaseKey), func(ctx context.Context, l *Lease) error {
				w.NoErr(l.Update(ctx, writeToken(l)))
				return nil
			}, TTL(ttl))
		})
	}
	w.WaitFor(0, time.Duration(candidates)*maxBackoff)
	w.readData()
	require.Len(w, w.versions(dataKey), candidates)
}

func TestHolderThatOverloadsItsStoreKeepsItsLease(t *testing.T) {
	cfg := twoRegions()
	cfg.Stores, cfg.Reads, cfg.Writes = 1, sim.Capacity{PerSecond: 40}, sim.Capacity{PerSecond: 40}
	runOn(t, cfg, func(w *world) {
		l := w.acquire(w.ada)
		const calls = 600
		for i := range calls {
			time.Sleep(2 * ttl / calls)
			w.Go(fmt.Sprint("writer", i), func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, ttl)
				defer cancel()
				_ = w.ada.Update(ctx, func(_ context.Context, tx *app.Txn) error { // only the load matters
					return tx.Put(fmt.Append(nil, "a", i), []byte("v"))
				})
				return nil
			})
		}
		require.Positive(w, w.ada.Health().Stores[0].Writes.Queued)
		w.Wait()
		w.NoErr(context.Cause(l.Context()))
		w.release(l)
	})
}
