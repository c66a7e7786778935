package pd_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// meanLatency starts a call after each interval. Each call's timestamp must be unique, and allocated after the call
// began.
func meanLatency(t *testing.T, n *network, p *fakePD, batchWait, interval time.Duration, calls int) time.Duration {
	clk := clock.New()
	defer clk.Close()
	cfg := pd.Config{Endpoints: []string{p.address}, Clock: clk, BatchWait: batchWait}
	client, err := pd.Open(t.Context(), cfg.WithDial(n.dial))
	require.NoError(t, err)
	defer client.Close()
	box, began, floor := make(porttest.Mailbox, calls), make([]ports.Instant, calls), make([]ports.Timestamp, calls)
	for i := range calls {
		p.do(func() { began[i], floor[i] = clk.Now(), ports.ComposeTimestamp(p.physical, p.logical) })
		client.Timestamp(began[i].Add(time.Minute), ports.Tok{Gen: uint32(i)}, box)
		time.Sleep(interval)
	}
	var total time.Duration
	seen := map[ports.Timestamp]bool{}
	for range calls {
		ev := box.Next(t)
		require.Greater(t, ev.TS, floor[ev.Tok.Gen], ev.Cause.Text)
		require.False(t, seen[ev.TS])
		seen[ev.TS] = true
		total += ev.Now.Sub(began[ev.Tok.Gen])
	}
	return total / time.Duration(calls)
}

func TestLargeDistanceOverlapsTimestampRequests(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		distance, service, batchWait, mean time.Duration
		perSecond                          int
	}{
		"distant":         {distance: 60 * ms, mean: 70 * ms, perSecond: 67},
		"near":            {distance: 8 * ms, mean: 13 * ms, perSecond: 125},
		"with batch wait": {distance: 60 * ms, batchWait: 25 * ms, mean: 75 * ms, perSecond: 40},
		"one by one":      {service: 60 * ms, mean: 105 * ms, perSecond: 17},
	} {
		inVirtualTime(t, func(t *testing.T, n *network) {
			p := n.pd(t)
			p.do(func() {
				p.delay = c.service
				if c.distance > 0 {
					p.travel = func() time.Duration { return c.distance }
				}
			})
			mean := meanLatency(t, n, p, c.batchWait, 2*ms, 2500)
			t.Log(name, mean)
			require.Less(t, mean, c.mean, name)
			require.LessOrEqual(t, len(p.batchSizes()), 5*c.perSecond+2, name)
		})
	}
}

func TestReorderedResponsesYieldNoOldTimestamp(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		p.do(func() {
			p.travel = func() time.Duration {
				if len(p.batchSizes())%20 == 0 {
					return 95 * time.Millisecond
				}
				return 60 * time.Millisecond
			}
		})
		meanLatency(t, n, p, 0, 25*time.Millisecond, 200)
	})
}
