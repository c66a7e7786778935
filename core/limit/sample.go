package limit

import (
	"cmp"
	"math"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// A request may spend an eighth of its caller's time in a store, within these bounds. That leaves time for the wait in
// the client and for a transaction's further requests. The upper bound keeps commits and heartbeats, which share the
// store's queue, well within a lock's TTL.
const (
	budgetShare          = 8
	minTarget, maxTarget = 10 * time.Millisecond, 250 * time.Millisecond
)

func targetOf(budget time.Duration) time.Duration {
	return min(max(budget/budgetShare, minTarget), maxTarget)
}

// sample sums up the results of about one round trip.
type sample struct {
	start ports.Instant
	// results counts all requests, and the other two those with that result.
	results, expired, rejected int
	// timed counts the requests whose latency measures the store's queue, and slow those that missed their target.
	timed, slow int
	// quick counts the timed requests that needed at most half of their target.
	quick int
	// prewrites means that there was a prewrite among the requests.
	prewrites bool
	// latency, target and inFlight are sums over the timed requests.
	latency, target time.Duration
	inFlight        int
	// squares is the sum of the squared latencies, in seconds. Its products are converted to float64 explicitly, which
	// rules out a fused multiply-add, so that a seed gives the same run on every platform.
	squares float64
	// fullAt is the sum of the requests that were in flight after each rejection.
	fullAt int
	// region is the first region with a slow or rejected request. spread means that there was a second one, and partial
	// that the first has also served a request, or timed out under a window. others means that another region has served
	// one without delay.
	region                  ports.RegionID
	spread, partial, others bool
}

// addLatency records a timed request. base is the latency of the idle store.
func (s *sample) addLatency(r *Request, latency, base time.Duration, expired bool) {
	target := targetOf(r.Budget)
	s.timed++
	s.latency += latency
	s.squares += float64(latency.Seconds() * latency.Seconds())
	s.target += target
	s.inFlight += r.inFlight
	if latency <= base+target/2 {
		s.quick++
	}
	switch {
	case latency > base+target:
		s.slow++
		s.blame(r.Region)
		if expired {
			s.expired++
		}
	case !expired && s.region != 0 && r.Region != s.region:
		s.others = true
	}
}

func (s *sample) blame(region ports.RegionID) {
	s.region = cmp.Or(s.region, region)
	s.spread = s.spread || region != s.region
}

// concernsStore reports whether the trouble is more than the failure of one region. A client that uses only one region
// can overload its store too, but that region then serves some of the requests.
func (s *sample) concernsStore() bool { return s.spread || s.partial && !s.others }

// queued reports whether the store has a standing queue. Such a queue delays all requests, whereas large requests and
// failing regions delay only some.
func (s *sample) queued() bool { return s.timed > 0 && s.slow*4 >= s.timed*3 && s.concernsStore() }

// overflowed reports whether the store's queue was full.
func (s *sample) overflowed() bool { return s.rejected > 0 && s.concernsStore() }

// collapsed reports whether most of the store's work came too late.
func (s *sample) collapsed() bool { return s.queued() && s.expired*2 > s.timed }

// mean divides a sum over the timed requests by their number.
func (s *sample) mean(sum time.Duration) time.Duration { return sum / time.Duration(max(s.timed, 1)) }

// margin returns how far the mean latency may be off by chance: twice its standard error. It is small for a queue,
// which delays all requests alike.
func (s *sample) margin() time.Duration {
	n, mean := float64(max(s.timed, 1)), s.mean(s.latency).Seconds()
	variance := max(s.squares/n-float64(mean*mean), 0)
	return time.Duration(2 * math.Sqrt(variance/max(n-1, 1)) * float64(time.Second))
}

// sizeFor returns the number of requests in flight at which the latency would be the given one, by Little's law.
func (s *sample) sizeFor(latency time.Duration) float64 {
	return float64(s.inFlight) * float64(latency) / float64(max(s.latency, 1))
}
