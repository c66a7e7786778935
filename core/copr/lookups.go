package copr

import (
	"bytes"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// lookups fills the region cache ahead of the calls, which would load one region at a time and no buckets.
type lookups struct {
	// bucketGen is the generation of the lookup of buckets in flight, or 0.
	bucketGen uint32
	// answered means that a lookup of buckets has ended, and the next task starts with whatever the cache has. failed
	// means that PD did not respond, and the query continues without further lookups of buckets.
	answered, failed bool
	// preloaded is the bound in PD's key space up to which a descending query has found its regions in the cache. It is
	// nil until the query has missed a region.
	preloaded []byte `fp:"shared"`
}

func (l *lookups) onEvent(ev *ports.Event) {
	if ev.Kind == ports.EventTell && l.bucketGen != 0 && ev.Tok.Gen == l.bucketGen {
		l.bucketGen, l.answered, l.failed = 0, true, ev.Cause.Kind != ports.CauseNone
	}
}

// cachedRegion returns the cached region in which the scan of a span begins, or nil.
func (m *Query) cachedRegion(env *sm.Env, now ports.Instant, s *span) *sm.Region {
	if !m.spec.Descending {
		return env.Locate(s.firstKey(), now)
	}
	env.Scratch = env.Codec.RegionBound(env.Scratch[:0], s.end)
	return env.Regions.FindByEnd(env.Scratch, now)
}

// lookUp loads the regions of a span that is about to be routed, if the first is not cached. It returns false if the
// task must wait for its buckets.
func (m *Query) lookUp(env *sm.Env, now ports.Instant, s *span, out *sm.Effects) bool {
	l := &m.lookups
	if l.bucketGen != 0 {
		return false
	}
	region, answered := m.cachedRegion(env, now, s), l.answered
	l.answered = false
	needsBuckets := m.spec.ByBucket && !l.failed && !answered && (region == nil || region.Buckets == nil)
	if region != nil && !needsBuckets {
		return true
	}
	start, end := env.Codec.RegionKey(nil, s.firstKey()), env.Codec.RegionBound([]byte{}, s.end)
	if m.spec.Descending {
		start = l.nextUncached(env, now, start, end, needsBuckets)
	}
	switch {
	case start == nil:
	case needsBuckets:
		l.bucketGen = m.ask(env, now, bucketLookup(&route.BucketLookup{Key: start, Until: end}), out)
	default:
		m.ask(env, now, &ports.Ask{Kind: ports.AskRegion, Key: start, Until: end}, out)
	}
	if needsBuckets && m.spec.Descending { // the task waits only for the buckets of its own region
		l.bucketGen = m.ask(env, now, bucketLookup(&route.BucketLookup{Key: end, ByEnd: true}), out)
	}
	return !needsBuckets // the task's call waits for its own region
}

func bucketLookup(want *route.BucketLookup) *ports.Ask {
	return &ports.Ask{Kind: ports.AskValue, Value: want}
}

// ask sends a lookup to the region cache, and returns its generation.
func (m *Query) ask(env *sm.Env, now ports.Instant, ask *ports.Ask, out *sm.Effects) uint32 {
	env.Enter(hopLookups)
	ask.Waiter.Tok, ask.Deadline = env.Token(), min(m.deadlineFrom(now), now.Add(env.Knobs.PDTimeout))
	env.Leave()
	out.Ask(ask.Waiter.Tok, ask)
	return ask.Waiter.Tok.Gen
}

// maxWalk limits the cached regions that one call of nextUncached visits.
const maxWalk = 1024

// nextUncached returns the key from which a descending query preloads a page of regions, or nil to preload nothing. PD
// lists regions only in ascending order, so the query preloads from the start of [start, end) although it reads from
// the end.
//
// The key is the first region bound whose region is not cached or lacks needed buckets. Each call continues from
// l.preloaded, and returns nil if it finds no such bound within maxWalk regions. The first call always returns nil,
// because the query may cover only one region.
func (l *lookups) nextUncached(env *sm.Env, now ports.Instant, start, end []byte, needsBuckets bool) []byte {
	if l.preloaded == nil {
		l.preloaded = start
		return nil
	}
	for range maxWalk {
		if len(l.preloaded) == 0 || len(end) > 0 && bytes.Compare(l.preloaded, end) >= 0 {
			return nil
		}
		region := env.Regions.Find(l.preloaded, now)
		if region == nil || needsBuckets && region.Buckets == nil {
			return l.preloaded
		}
		l.preloaded = append([]byte{}, region.Range.End...)
	}
	return nil
}

func (l *lookups) fingerprint(h *sm.Hash) {
	h.Gen(l.bucketGen)
	h.Bool(l.answered)
	h.Bool(l.failed)
	h.Bool(l.preloaded != nil)
	h.Bytes(l.preloaded)
}
