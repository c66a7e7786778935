package route

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A store may be slow without timing out or reporting it, and then delays every batch get that touches it. So point
// reads with a replica policy sample each store's latency, and compare it with that store's usual latency. Distance
// alone never makes a store slow.
//
//	usual ──slowSamples slow samples──▶ avoided ──avoidTime──▶ one trial read ──not slow──▶ usual
//	                                       ▲                         │
//	                                       └──────────slow───────────┘
const (
	// A sample is slow if it is slowFactor times the usual latency, and at least slowMargin above it.
	slowFactor = 3
	slowMargin = 100 * time.Millisecond
	// slowSamples is the number of consecutive slow samples after which a store is avoided. Slow samples do not overlap
	// in time, so that one pause of the store or the client counts once.
	slowSamples = 3
	avoidTime   = 5 * time.Second
	// sampleInterval is the time between two samples while a store's latency is as usual.
	sampleInterval = time.Second
)

// readTimed is the fact that a store has served a read in the fact's Wait. slowStoreTried is the fact that a read goes
// to a slow store as its trial.
type (
	readTimed      struct{}
	slowStoreTried struct{}
)

func isFarAbove(latency, base time.Duration) bool {
	return latency >= max(slowFactor*base, base+slowMargin)
}

// needsSample reports whether a read that has just ended counts as a sample.
func needsSample(l *sm.Latency, now ports.Instant, took time.Duration) bool {
	if l.Usual > 0 && isFarAbove(took, l.Usual) {
		return now.Sub(l.SampledAt) >= took
	}
	return took > 0 && (l.Usual == 0 || l.Slow > 0 || isFarAbove(l.Usual, took) || now.Sub(l.SampledAt) >= sampleInterval)
}

// onReadTimed records a sample.
func (s *store) onReadTimed(now ports.Instant, took time.Duration) {
	if !needsSample(&s.entry.Latency, now, took) {
		return
	}
	e := *s.entry
	l := &e.Latency
	switch {
	case l.Usual == 0, isFarAbove(l.Usual, took): // the first sample may include the time to connect
		*l = sm.Latency{Usual: took}
	case isFarAbove(took, l.Usual):
		l.Slow = min(l.Slow+1, slowSamples)
	default:
		*l = sm.Latency{Usual: l.Usual + (took-l.Usual)/8}
	}
	l.Last, l.SampledAt = took, now
	s.entry = &e
	s.avoidIfSlow(now)
}

// avoidIfSlow keeps reads away from a slow store until its next trial.
func (s *store) avoidIfSlow(now ports.Instant) {
	if s.entry.Latency.Slow == slowSamples {
		e := *s.entry
		e.Latency.AvoidUntil = now.Add(avoidTime)
		s.entry = &e
	}
}

// isTimed reports whether the call samples latencies. The time of a scan or a plan says little about its store.
func (c *Call) isTimed() bool {
	return c.replicas() != nil && (c.spec.Verb == ports.VerbGet || c.spec.Verb == ports.VerbBatchGet)
}

// reportLatency reports how long store s has taken to serve the call, if a sample is due.
func (c *Call) reportLatency(now ports.Instant, s *sm.Store, out *sm.Effects) {
	if took := now.Sub(c.sentAt); s != nil && c.isTimed() && needsSample(&s.Latency, now, took) {
		reportFact(ports.Fact{Kind: ports.FactValue, Store: s.ID, Wait: took, Value: &readTimed{}}, out)
	}
}

// reportTrial reports that the call has picked a slow store whose trial is due, so that other reads keep avoiding it.
func (c *Call) reportTrial(now ports.Instant, s *sm.Store, out *sm.Effects) {
	if s.Latency.Slow == slowSamples && s.Latency.AvoidUntil <= now && c.isTimed() {
		reportFact(ports.Fact{Kind: ports.FactValue, Store: s.ID, Value: &slowStoreTried{}}, out)
	}
}

// avoidedLatency returns the latency of a store that the read should avoid as slow, and otherwise 0. A store is not
// avoided if the region's other stores are known to take at least half as long: the reads themselves may have become
// larger, or the other stores are far away.
func (c *Call) avoidedLatency(env *sm.Env, now ports.Instant, s *sm.Store) time.Duration {
	if s == nil || s.Latency.AvoidUntil <= now || !slices.ContainsFunc(c.region.Peers, func(p ports.Peer) bool {
		other := env.Stores.Store(p.Store)
		return holdsRows(&p, other) && (other == nil || other.Latency.Last < s.Latency.Last/2)
	}) {
		return 0
	}
	return s.Latency.Last
}
