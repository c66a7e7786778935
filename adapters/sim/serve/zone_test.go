package serve_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// crossZoneCounter is a hook that counts the bytes exchanged with stores in other zones.
type crossZoneCounter struct{ other atomic.Int64 }

func (*crossZoneCounter) OnRequestStart(context.Context, tikvx.RequestStart) context.Context {
	return nil
}

func (z *crossZoneCounter) OnRequestEnd(_ context.Context, r tikvx.RequestEnd) {
	if r.OtherZone {
		z.other.Add(int64(r.Expense.Sent + r.Expense.Received))
	}
}

// A call's bytes count as cross-zone traffic only if the zones of the client and the store are both known and differ.
func TestCrossZoneTrafficIsCounted(t *testing.T) {
	c, _ := start(t, sim.Config{RawKeys: true})
	c.Do(func(w *sim.World) {
		for id, zone := range map[ports.StoreID]string{1: "a", 2: "b"} {
			labels := []ports.Label{{Key: "host", Value: "h"}, {Key: "zone", Value: zone}}
			w.SetStoreRecord(id, sim.StoreRecord{Labels: labels})
		}
	})
	for _, x := range []struct {
		client string
		leader ports.StoreID
		other  bool
	}{{"a", 1, false}, {"a", 2, true}, {"a", 3, false}, {"b", 1, true}, {"", 1, false}, {"", 2, false}} {
		c.Do(func(w *sim.World) { w.Transfer(w.Regions()[0].ID, x.leader) })
		hook := &crossZoneCounter{}
		db, err := tikvx.Open(t.Context(), []string{c.PD()}, tikvx.WithZone(x.client), tikvx.WithHooks(hook))
		require.NoError(t, err)
		require.NoError(t, db.Raw().Put(t.Context(), []byte("k"), []byte("v"))) // finds the leader
		var cost tikvx.Cost
		for cost.Requests != 1 { // the region cache records the new leader shortly after the call
			cost = tikvx.Cost{}
			hook.other.Store(0)
			_, err = db.Raw(tikvx.ReportCost(&cost)).Get(t.Context(), []byte("k"))
			require.NoError(t, err)
		}
		want := int64(0)
		if x.other {
			want = cost.Sent + cost.Received
		}
		require.NotZero(t, cost.Sent)
		require.Equal(t, want, cost.OtherZone, "%+v", x)
		require.Equal(t, want, hook.other.Load())
		require.NoError(t, db.Close(context.Background()))
	}
}
