package pd

import (
	"cmp"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// tsoPacing decides how soon a timestamp request may follow one that is in flight. With one request at a time, a call
// waits for half a round trip on average before it is sent. So requests to a distant PD overlap.
//
// That does harm if the latency comes from a server or proxy that handles a stream's requests one by one. So the
// overlap grows by one request at a time, and stops for a while if it has delayed a response.
type tsoPacing struct {
	// avgLatency is a moving average of the request latency.
	avgLatency time.Duration
	// overlap is the number of requests that may be in flight when another is sent, unless a response is late. It stays 0
	// until resumeAt.
	overlap  int
	resumeAt ports.Instant
}

const (
	// requestsPerRoundTrip makes a call wait for an eighth of a round trip on average.
	requestsPerRoundTrip = 4
	// minRequestGap is the minimum time between overlapping requests. A PD that is nearer gets one request at a time.
	minRequestGap = 10 * time.Millisecond
	// overlapPause is the number of round trips without overlap after a delayed response.
	overlapPause = 32
)

// record records the latency of a request, and whether it overlapped an earlier one.
func (p *tsoPacing) record(now ports.Instant, latency time.Duration, overlapped bool) {
	p.avgLatency = cmp.Or(p.avgLatency, latency)
	switch {
	case now < p.resumeAt:
	case overlapped && latency > p.avgLatency*3/2:
		p.overlap, p.resumeAt = 0, now.Add(overlapPause*p.avgLatency)
	case p.overlap == 0, overlapped && latency <= p.avgLatency*9/8:
		p.overlap = min(p.overlap+1, requestsPerRoundTrip)
	}
	p.avgLatency += (latency - p.avgLatency) / 8
}

// gap returns the time between the last of the requests in flight and the next request.
func (p *tsoPacing) gap(inFlight int) time.Duration {
	if inFlight > p.overlap {
		return p.lateAfter()
	}
	return max(minRequestGap, p.avgLatency/requestsPerRoundTrip)
}

// lateAfter returns the time after which a response counts as late.
func (p *tsoPacing) lateAfter() time.Duration { return max(minRequestGap, 2*p.avgLatency) }
