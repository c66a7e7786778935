package serve_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// Over gRPC, a Get is charged according to PD's unit costs. Its time in the store's read queue is not charged.
func TestTimeInTheQueueIsNotCharged(t *testing.T) {
	const wait = 30 * time.Millisecond
	c, _ := start(t, sim.Config{Quotas: sim.QuotaByRequests, StoreTimes: true})
	c.Do(func(w *sim.World) {
		w.SetResourceGroup(ports.ResourceGroup{Name: "g", FillRate: 1000, BurstLimit: 1000})
		w.SetUnitCosts(ports.UnitCosts{Read: 2, ReadCPU: 1})
	})
	db, err := tikvx.Open(t.Context(), []string{c.PD()}, tikvx.WithResourceGroup("g"))
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close(context.Background())) }()
	get := func() (cost tikvx.Cost) {
		snap, err := db.Snapshot(t.Context())
		require.NoError(t, err)
		_, err = snap.With(tikvx.ReportCost(&cost)).Get(t.Context(), []byte("k"))
		require.ErrorIs(t, err, tikvx.ErrNotFound)
		return cost
	}
	cost := get()
	require.Positive(t, cost.Store)
	require.InDelta(t, 2+cost.Store.Seconds()*1000, cost.RequestUnits, 1e-6)

	c.Do(func(w *sim.World) {
		for id := range ports.StoreID(3) {
			w.QueueReads(id+1, wait)
		}
	})
	cost = get()
	require.GreaterOrEqual(t, cost.Queued, wait)
	require.InDelta(t, 2, cost.RequestUnits, 1e-6)
}
