package prometheus_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// pdLog is a hook that only records waits for PD.
type pdLog struct {
	mu    sync.Mutex
	waits []ports.PDWait
}

func (l *pdLog) OnPDWait(_ context.Context, w ports.PDWait) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waits = append(l.waits, w)
}

func (l *pdLog) all() []ports.PDWait {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.waits)
}

// However a wait for PD ends, a transaction's own hook, its cost and the histogram get the same time.
func TestWaitsForPDAreReportedOnce(t *testing.T) {
	silence := func(w *sim.World) { w.SilencePD(20 * time.Second) }
	for _, c := range []struct {
		name  string
		fault func(*sim.World)
		// cancel cancels the call before its deadline.
		cancel bool
		// first is the first wait after the fault, without its duration.
		first ports.PDWait
	}{
		{name: "slow", fault: func(w *sim.World) { w.DelayPD("", 50*time.Millisecond) }},
		{name: "refused", fault: func(w *sim.World) { w.RestartPD(100 * time.Millisecond) },
			first: ports.PDWait{Cause: ports.CauseConnection}},
		{name: "timed out", fault: silence, first: ports.PDWait{Cause: ports.CauseTimeout}},
		{name: "cancelled", fault: silence, cancel: true, first: ports.PDWait{Abandoned: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withService(t, func(s *service) {
				s.read(1)
				before := s.value("pd_wait_seconds kind=timestamp sum")
				ctx, cancel := context.WithTimeout(s.Context(), 30*time.Second)
				defer cancel()
				var log pdLog
				var cost tikvx.Cost
				var began int
				err := s.db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
					began = len(log.all())
					s.wall.Do(c.fault)
					if c.cancel {
						time.AfterFunc(300*time.Millisecond, cancel)
					}
					return tx.Put([]byte("a"), []byte("v"))
				}, tikvx.Hooks(&log), tikvx.ReportCost(&cost))
				require.Equal(s, c.cancel, err != nil, err)
				time.Sleep(time.Minute) // late responses and the client's own refreshes add nothing

				waits := log.all()
				require.Equal(s, 1, began)
				want := c.first
				want.Kind, want.Elapsed = "timestamp", waits[1].Elapsed
				require.Equal(s, want, waits[1])
				var sum time.Duration
				for _, w := range waits {
					sum += w.Elapsed
				}
				require.Equal(s, sum, cost.PD)
				// Heartbeats are concurrent with a long wait, and add a little to Network.
				require.InDelta(s, cost.Elapsed, cost.PD+cost.Pauses.PD+cost.Network, float64(10*time.Millisecond))
				require.InDelta(s, sum.Seconds(), s.value("pd_wait_seconds kind=timestamp sum")-before, 1e-6)
			})
		})
	}
}

func TestCostHasTheWaitsOfAColdCache(t *testing.T) {
	withService(t, func(s *service) {
		s.wall.Do(func(w *sim.World) { w.DelayPD("", 50*time.Millisecond) })
		var cost tikvx.Cost
		s.read(1, tikvx.ReportCost(&cost))
		require.Positive(s, s.value("pd_wait_seconds kind=region"))
		require.Positive(s, s.value("pd_wait_seconds kind=store"))
		require.InDelta(s, cost.Elapsed, cost.PD+cost.Network, float64(time.Millisecond))
		require.Zero(s, cost.Paused)
	})
}
