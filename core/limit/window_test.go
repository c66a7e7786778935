package limit

import (
	"cmp"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// serveWithJitter reports a minute of requests whose latency varies between 20 and 400 ms, whatever their number. It
// calls check after each.
func serveWithJitter(w *window, seed uint64, check func()) {
	random := rand.New(rand.NewPCG(seed, 0))
	for now := ports.Instant(time.Second); now < ports.Instant(time.Minute); {
		w.inFlight, w.neededAt = 80, now
		if w.active() {
			w.inFlight = min(w.inFlight, int(w.size))
		}
		now = now.Add(210 * time.Millisecond / time.Duration(w.inFlight))
		r := Request{
			Verb: ports.VerbPrewrite, Region: ports.RegionID(1 + random.IntN(9)), Budget: time.Second,
			sentAt: now.Add(-time.Duration(20+random.IntN(380)) * time.Millisecond), inFlight: w.inFlight,
		}
		if w.observe(now, &r, resultServed) {
			w.endSample(now, true)
		}
		check()
	}
}

func TestWindowIsNotCreatedByAVaryingLatency(t *testing.T) {
	created := 0
	for seed := range uint64(20) {
		var w window
		serveWithJitter(&w, seed, func() {
			if w.active() {
				created++
				w.remove()
			}
		})
	}
	require.Zero(t, created)
}

// The latency of all requests alternates between 400 and 700 ms. Each rise looks like a queue that begins to grow.
func TestWindowIsNotCreatedByALatencyThatRisesAndFalls(t *testing.T) {
	var w window
	w.inFlight = 80
	for i := range 2000 {
		now := ports.Instant(time.Second).Add(time.Duration(i) * 5 * time.Millisecond)
		latency := time.Duration(400+i/200%2*300) * time.Millisecond
		r := Request{
			Verb: ports.VerbPrewrite, Region: ports.RegionID(1 + i%9), Budget: 40 * time.Second,
			sentAt: now.Add(-latency), inFlight: w.inFlight,
		}
		if w.observe(now, &r, resultServed) {
			w.endSample(now, true)
		}
		require.False(t, w.active(), "request %d", i)
	}
}

func TestWindowGrowsBackWhileTheLatencyVaries(t *testing.T) {
	for seed := range uint64(20) {
		w, largest := window{size: 2}, 0.0
		serveWithJitter(&w, seed, func() { largest = max(largest, w.size) })
		require.Greater(t, largest, 80.0, "seed %d", seed)
	}
}

func TestAbruptTimeoutsOfOneRegionShrinkAWindowButCreateNone(t *testing.T) {
	for size, want := range map[float64]float64{0: 0, 1000: minLoad} {
		w := window{size: size}
		for now := ports.Instant(3 * time.Second); now < ports.Instant(8*time.Second); now = now.Add(time.Millisecond) {
			w.inFlight = cmp.Or(int(w.size), 1000)
			r := Request{
				Verb: ports.VerbPrewrite, Region: 1, Budget: time.Second, sentAt: now.Add(-2 * time.Second), inFlight: w.inFlight,
			}
			if w.observe(now, &r, resultExpired) {
				w.endSample(now, true)
			}
		}
		require.Equal(t, want, w.size)
	}
}

// serveFor reports the gets of callers that keep the window full. latency is a function of the requests in flight.
func serveFor(w *window, now ports.Instant, length time.Duration, latency func(int) time.Duration) ports.Instant {
	for end := now.Add(length); now < end; {
		w.inFlight = int(w.size)
		took := latency(w.inFlight)
		now = now.Add(took / time.Duration(w.inFlight))
		w.neededAt = now
		r := Request{Verb: ports.VerbGet, Region: 1, Budget: time.Second, inFlight: w.inFlight, sentAt: now.Add(-took)}
		if w.observe(now, &r, resultServed) {
			w.endSample(now, true)
		}
	}
	return now
}

// queueAt returns the latency of a store that serves capacity requests a second.
func queueAt(capacity time.Duration) func(int) time.Duration {
	return func(inFlight int) time.Duration { return time.Duration(inFlight) * time.Second / capacity }
}

// The store has lost 30% of its capacity. A window that insisted on more would lengthen the queue without end.
func TestWindowShrinksWhenTheCapacityFalls(t *testing.T) {
	const before = 200.0
	w := window{size: before, rate: 1000, changedAt: 1}
	serveFor(&w, ports.Instant(time.Second), 2*time.Second, queueAt(700))
	require.True(t, w.active())
	require.Less(t, w.size, before)
}

// The throughput from before the trial is twice the capacity. As a lower bound, it would lengthen the queue again.
func TestTrialReturnsToTheEarlierThroughputOnlyOnce(t *testing.T) {
	w := window{size: 50, rate: 1000, changedAt: 1}
	w.endTrial(125 * time.Millisecond)
	returned := w.size
	require.Greater(t, returned, 125.0)
	serveFor(&w, ports.Instant(time.Second), time.Second, queueAt(500))
	require.True(t, w.active())
	require.Less(t, w.size, returned)
}

// The latency rises twice, whatever the load. The first hold accepts the lower value, and the second the higher one.
func TestWindowAcceptsALatencyThatHasRisenDuringAHold(t *testing.T) {
	const before = 40.0
	now := ports.Instant(time.Second)
	w := window{size: before, accepted: accepted{heldSince: now}}
	now = serveFor(&w, now, holdTime/2, func(int) time.Duration { return 300 * time.Millisecond })
	slower := func(int) time.Duration { return 500 * time.Millisecond }
	now = serveFor(&w, now, holdTime, slower)
	require.Less(t, w.size, before/4)
	for end := now.Add(3 * holdTime); w.size < before; now = serveFor(&w, now, time.Second, slower) {
		require.Less(t, now, end, "the window stays at %.0f", w.size)
	}
}

// The latency stays at two seconds while the requests in flight double.
func TestFirstTrialReturnsToTheThroughputFromWhenTheMissesBegan(t *testing.T) {
	var w window
	start := ports.Instant(3 * time.Second)
	for now := start; !w.active(); now = now.Add(time.Millisecond) {
		require.Less(t, now.Sub(start), 2*minMissTime)
		w.inFlight = 1000
		if now.Sub(start) > minMissTime/2 {
			w.inFlight = 2000
		}
		r := Request{
			Verb: ports.VerbGet, Region: ports.RegionID(1 + now/ports.Instant(time.Millisecond)%9), Budget: time.Second,
			sentAt: now.Add(-2 * time.Second), inFlight: w.inFlight,
		}
		if w.observe(now, &r, resultExpired) {
			w.endSample(now, true)
		}
	}
	require.InDelta(t, 500, w.rate, 1)
}
