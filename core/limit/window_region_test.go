package limit

import (
	"cmp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// regionRun reports writes with a deadline of a second to a gate's window. A thousand are in flight, if they fit.
type regionRun struct {
	*window
	gate *Gate
	now  ports.Instant
}

// newRegionRun returns a run in which region 1 has just served a write with the given latency.
func newRegionRun(latency time.Duration) *regionRun {
	g := NewGate(&sm.Knobs{})
	r := &regionRun{window: &g.windows[sm.Writes], gate: g, now: ports.Instant(time.Minute)}
	r.last.at = r.now
	r.report(1, resultServed, latency)
	return r
}

const quickWrite, slowWrite, lateWrite = time.Millisecond, 200 * time.Millisecond, 1200 * time.Millisecond

func (r *regionRun) report(region ports.RegionID, res result, latency time.Duration) {
	r.now = r.now.Add(time.Millisecond)
	r.inFlight = cmp.Or(int(r.size), 1000)
	req := Request{
		Verb: ports.VerbPrewrite, Region: region, Budget: time.Second, sentAt: r.now.Add(-latency), inFlight: r.inFlight,
	}
	if r.observe(r.now, &req, res) {
		r.endSample(r.now, true)
	}
}

// timeOut lets writes to the regions time out in turn, for the given time.
func (r *regionRun) timeOut(length time.Duration, regions ...ports.RegionID) {
	for i := range int(length / time.Millisecond) {
		r.report(regions[i%len(regions)], resultExpired, 2*time.Second)
	}
}

// serveUntilWindow lets a region serve writes with the latencies in turn. It reports whether a window appears.
func (r *regionRun) serveUntilWindow(region ports.RegionID, latencies ...time.Duration) bool {
	for i := 0; i < 6000 && !r.active(); i++ {
		r.report(region, resultServed, latencies[i%len(latencies)])
	}
	return r.active()
}

// A sudden overload ends a small client's responses long before their latency has reached the deadline.
func TestTimeoutsOfOneRegionAfterASlowResponseCreateAWindow(t *testing.T) {
	r := newRegionRun(slowWrite)
	r.timeOut(6*time.Second, 1)
	r.onDemand(1)
	require.True(t, r.active())

	r.onDemand(2)
	r.timeOut(6*time.Second, 1)
	require.False(t, r.active())
}

// Before a window exists, requests are sent without a claim.
func TestRequestToASecondRegionKeepsASilentRegionFromCreatingAWindow(t *testing.T) {
	r := newRegionRun(slowWrite)
	r.timeOut(minMissTime/2, 1)
	r.gate.Send(r.now, &Request{Verb: ports.VerbPrewrite, Region: 2, Budget: time.Second}, nil)
	r.timeOut(6*time.Second, 1)
	require.False(t, r.active())
}

func TestSecondRegionKeepsAWindowThatHasMoreEvidenceThanOneSilentRegion(t *testing.T) {
	for name, overload := range map[string]func(*regionRun){
		"the silent region has responded": func(r *regionRun) {
			r.timeOut(6*time.Second, 1)
			r.report(1, resultServed, lateWrite)
		},
		"two regions are silent":        func(r *regionRun) { r.timeOut(6*time.Second, 1, 2) },
		"the only region responds late": func(r *regionRun) { r.serveUntilWindow(1, lateWrite) },
		"the window is older than the silence": func(r *regionRun) {
			r.size = 100
			r.timeOut(6*time.Second, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRegionRun(lateWrite)
			overload(r)
			require.True(t, r.active())
			r.onDemand(3)
			require.True(t, r.active())
		})
	}
}

// A region that stops responding abruptly shows no queue, so a second region has no evidence to cancel.
func TestStuckRegionDoesNotDelayTheReturnOfARecentWindow(t *testing.T) {
	r := newRegionRun(quickWrite)
	r.neededAt = r.now
	r.timeOut(3*time.Second, 1)
	require.False(t, r.active())
	r.onDemand(2)
	r.timeOut(minMissTime/2, 2, 3)
	require.True(t, r.active())
}

// A store's threads reorder requests a little. That hides a queue only in a region that may be stuck.
func TestSilentRegionThatHasRespondedCanShowAQueueAgain(t *testing.T) {
	r := newRegionRun(slowWrite)
	r.timeOut(time.Second, 1)
	r.onDemand(2)
	r.report(1, resultServed, lateWrite)
	require.True(t, r.serveUntilWindow(1, lateWrite, lateWrite+10*time.Millisecond))
}

// On a slow store, the requests of a stuck region time out before they count as overtaken.
func TestSilentRegionShowsNoQueueWhileLaterRequestsAreServed(t *testing.T) {
	r := newRegionRun(slowWrite)
	r.timeOut(time.Second, 1)
	r.onDemand(2)
	for range 2000 {
		r.report(2, resultServed, 800*time.Millisecond)
		r.report(1, resultExpired, lateWrite)
		r.report(1, resultExpired, lateWrite)
		require.False(t, r.active())
	}
}
