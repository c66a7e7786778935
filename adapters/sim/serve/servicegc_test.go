package serve_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

func TestServiceGCContract(t *testing.T) {
	c, _ := start(t, sim.Config{NoGCStates: true})
	timers := newClock(t)
	client := openPD(t, c, timers)
	defer client.Close()
	rig := &porttest.ServiceGCRig{Clock: timers, Calls: client}
	c.Do(func(w *sim.World) { rig.Now = w.Reserve(1) })
	porttest.ServiceGC(t, rig)
}

// The test runs a GC round over gRPC, up to the point at which the round waits for the clients' cached safe points to
// expire.
func TestGCWithoutGCStatesRespectsTiDBAndUpgrades(t *testing.T) {
	c, _ := start(t, sim.Config{NoGCStates: true})
	db, err := tikvx.Open(t.Context(), []string{c.PD()})
	require.NoError(t, err)
	defer db.Close(context.Background()) //nolint:errcheck // the test is over
	begin := func() (report tikvx.GCReport, err error) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		_, err = db.Admin().GC(ctx, 10*time.Minute, tikvx.BesideTiDB(), tikvx.OnGCProgress(func(p tikvx.GCProgress) {
			report = p.Report
			cancel()
		}))
		return report, err
	}

	dry, err := db.Admin().GC(t.Context(), 10*time.Minute, tikvx.DryRun())
	require.NoError(t, err)
	require.NotZero(t, dry.SafePoint)
	oldest := dry.SafePoint - ports.ComposeTimestamp(60_000, 0)
	c.Do(func(w *sim.World) { w.SetTiDBMinStartTS(oldest) })
	report, err := begin()
	require.ErrorIs(t, err, context.Canceled)
	require.Equal(t, oldest, report.SafePoint)
	require.Contains(t, report.BlockedBy, "TiDB")

	// A PD member that supports GC states becomes the leader and changes a GC state. Then a member without GC states leads
	// again, and GC must be rejected.
	c.Do(func(w *sim.World) {
		w.SetTiDBMinStartTS(0)
		w.SetGCStates(true)
	})
	require.NoError(t, db.Admin().DeleteBarrier(t.Context(), "any"))
	c.Do(func(w *sim.World) { w.SetGCStates(false) })
	_, err = begin()
	require.ErrorIs(t, err, tikvx.ErrUnsupported)
	require.ErrorContains(t, err, "finish the upgrade")
	state, err := db.Admin().GCState(t.Context())
	require.NoError(t, err)
	require.Equal(t, tikvx.GCState{TxnSafePoint: oldest}, state)
}
