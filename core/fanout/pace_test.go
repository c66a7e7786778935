package fanout

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
)

// simulateLoad sends requests to simulated stores and returns the peak number in flight. While at most capacity
// requests are in flight, the stores respond with the given latency. With more requests, the latency grows. Above twice
// the capacity the stores return ServerIsBusy.
func simulateLoad(p *Pace, requests, capacity int, latency time.Duration) (peak int) {
	for now := ports.Instant(time.Hour); requests > 0; {
		inFlight := min(p.Limit(), requests)
		peak = max(peak, inFlight)
		sent := now
		now = now.Add(latency * time.Duration(1+10*max(inFlight-capacity, 0)))
		for range inFlight {
			p.Answered(sent, now, inFlight > 2*capacity, inFlight)
		}
		requests -= inFlight
	}
	return peak
}

// The concurrency limit converges to the stores' capacity and stays there.
func TestPaceFindsTheCapacity(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		capacity := rapid.IntRange(minPace, 200).Draw(t, "capacity")
		latency := time.Duration(rapid.IntRange(1, 200).Draw(t, "ms")) * time.Millisecond
		p := Pace{limit: rapid.IntRange(minPace, MaxWorkers).Draw(t, "limit")}
		simulateLoad(&p, 5000, capacity, latency)
		peak := simulateLoad(&p, 5000, capacity, latency)
		require.LessOrEqual(t, peak, max(2*capacity+1, minPace+50))
		require.GreaterOrEqual(t, peak, capacity/2)
	})
}

// A command with few requests in flight does not change the limit.
func TestPaceIgnoresFewRequestsInFlight(t *testing.T) {
	var p Pace
	for inFlight := range minPace + 1 {
		p.Answered(0, ports.Instant(time.Minute), true, inFlight)
	}
	require.Equal(t, Pace{}, p)
	require.Equal(t, FirstPace, p.Limit())
}

// Busy responses to requests that were in flight together halve the limit only once.
func TestPaceIsCutOnceARound(t *testing.T) {
	var p Pace
	for range FirstPace {
		p.Answered(1, 2, true, FirstPace)
	}
	require.Equal(t, FirstPace/2, p.Limit())
	p.Answered(2, 3, true, FirstPace/2)
	require.Equal(t, minPace, p.Limit())
}

// With Rules.Paced, an engine starts with FirstPace requests in flight and adds one with each response.
func TestEngineKeepsPace(t *testing.T) {
	view, keys := coretest.ManyRegions(100)
	for _, paced := range []bool{true, false} {
		m := newCommand(Rules{Paced: paced})
		m.keys = keys
		r := newRunner(m)
		r.Env.Regions = view
		r.Play("start")
		if !paced {
			require.Equal(t, len(keys), r.Pending())
			continue
		}
		require.Equal(t, FirstPace, r.Pending())
		r.Play("served #1")
		require.Equal(t, FirstPace+2, r.Pending(), "one in its place, and one more")
		for n := 2; n <= r.Pending(); n++ {
			r.Play(fmt.Sprintf("served #%d", n))
		}
		require.True(t, m.Done())
	}
}
