package route

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// The region cache keeps a region's buckets in its entry. It loads them only on request, because only the coprocessor
// uses them. Buckets merely divide work, so a failed load is not retried: the caller continues without them.

// BucketLookup is the value of an [ports.AskValue] lookup that loads regions together with their buckets. The lookup is
// answered after one query to PD, whether or not the cache has the buckets by then.
type BucketLookup struct {
	// Key and Until are the range to load, in PD's key space. With ByEnd, only the region below Key is loaded.
	Key, Until []byte
	ByEnd      bool
}

// bucketLoad is a query for buckets in flight. All lookups for the same key share it.
type bucketLoad struct {
	key     []byte `fp:"shared"`
	byEnd   bool
	gen     uint32
	waiters []ports.Waiter
}

// bucketsChanged is the fact that a region's leader has buckets of a version. keys is nil if the leader has reported
// only the version.
type bucketsChanged struct {
	version uint64
	keys    [][]byte
}

// onBucketLookup starts a load for a lookup, or adds the lookup to the load of its key. The lookup fails while the
// circuit breaker pauses queries.
func (t *RegionTable) onBucketLookup(env *sm.Env, ev *ports.Event, want *BucketLookup, out *sm.Effects) {
	if ev.Now < t.breaker.openUntil {
		out.Tell(ev.Ask.Waiter, ports.Cause{Kind: ports.CauseTimeout})
		return
	}
	for i := range t.bucketLoads {
		if l := &t.bucketLoads[i]; l.byEnd == want.ByEnd && bytes.Equal(l.key, want.Key) {
			l.waiters = append(l.waiters, ev.Ask.Waiter)
			return
		}
	}
	// Only the PD leader has buckets.
	q := &ports.Query{Kind: ports.QueryRegionByEnd, Key: want.Key, Fresh: true, Buckets: true}
	if !want.ByEnd {
		q.Kind, q.End, q.Limit = ports.QueryRegions, want.Until, max(env.Knobs.RegionsPerLoad, 1)
	}
	tok := env.Token()
	t.bucketLoads = append(t.bucketLoads, bucketLoad{
		key: want.Key, byEnd: want.ByEnd, gen: tok.Gen, waiters: []ports.Waiter{ev.Ask.Waiter},
	})
	out.Query(tok, q, min(ev.Ask.Deadline, ev.Now.Add(env.Knobs.PDTimeout)))
}

// onBucketsLoaded handles PD's response to a bucket load. It ignores the responses to other loads.
func (t *RegionTable) onBucketsLoaded(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	i := slices.IndexFunc(t.bucketLoads, func(l bucketLoad) bool { return l.gen == ev.Tok.Gen })
	if i < 0 {
		return
	}
	for j := range ev.Regions {
		r, buckets := &ev.Regions[j], &ports.Buckets{}
		if j < len(ev.Buckets) && ev.Buckets[j] != nil {
			buckets = ev.Buckets[j]
		}
		if t.insert(env, ev.Now, r, r.Leader) {
			t.setBuckets(&ports.Fact{Region: r.RegionVersion, Key: r.Range.Start}, buckets.Version, buckets)
			t.completeLookups(r.Range, ev.Now, out)
		}
	}
	for _, w := range t.bucketLoads[i].waiters {
		out.Tell(w, ev.Cause)
	}
	t.bucketLoads = slices.Delete(t.bucketLoads, i, i+1)
	t.pruneLoads(env, ev.Now, out)
}

// onBucketsChanged stores the buckets that a leader has reported. If the leader has reported only a newer version, the
// entry loses its buckets, so that the next caller loads them from PD.
func (t *RegionTable) onBucketsChanged(f *ports.Fact, changed *bucketsChanged) {
	var buckets *ports.Buckets
	if changed.keys != nil {
		buckets = &ports.Buckets{Version: changed.version, Keys: changed.keys}
	}
	t.setBuckets(f, changed.version, buckets)
}

// setBuckets replaces the buckets of the entry that a fact names, unless they are at least of the given version.
func (t *RegionTable) setBuckets(f *ports.Fact, version uint64, buckets *ports.Buckets) {
	at, old := t.entry(f)
	if old == nil || old.Buckets == buckets || old.Buckets != nil && old.Buckets.Version >= version {
		return
	}
	r := *old
	r.Buckets = buckets
	t.index.replace(at, &r)
	t.changed = true
}

func cloneBucketLoads(loads []bucketLoad) []bucketLoad {
	loads = slices.Clone(loads)
	for i := range loads {
		loads[i].waiters = slices.Clone(loads[i].waiters)
	}
	return loads
}

func (l *bucketLoad) fingerprint(h *sm.Hash) {
	h.Bytes(l.key)
	h.Bool(l.byEnd)
	h.Gen(l.gen)
	h.Int(len(l.waiters))
	for _, w := range l.waiters {
		h.Waiter(w)
	}
}
