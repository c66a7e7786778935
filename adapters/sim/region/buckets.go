package region

import (
	"bytes"
	"slices"
	"sort"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/ports"
)

// bucketing is how a region's leader cuts the region into buckets.
//
//	none ──▶ worked out ──▶ worked out under a higher version, if a bound has changed
//	  ▲          │
//	  └──────────┘ the region is split, takes a neighbour's range, or another peer leads
//
// PD gets reports of buckets apart from regions, and goes on returning the last one, whatever bounds the region has by
// then.
type bucketing struct {
	// current is nil while there are none. It is never changed.
	current *ports.Buckets
	// last is the version of those that were there last, so that versions never go back
	// (raftstore: store/worker/split_check.rs: BucketStatsInfo).
	last uint64
}

// BucketTime is the unit of the time between two looks at a region's buckets, and until the report reaches PD. TiKV
// takes 10 s for each (split-region-check-tick-interval, report-region-buckets-tick-interval).
const BucketTime = ports.Instant(5 * time.Millisecond)

func (g *Groups) bucketPause() ports.Instant {
	return BucketTime * ports.Instant(1+g.Choose(choose.SiteBuckets, 16))
}

// BucketsLater plans when a leader looks at its region's buckets next.
func (g *Groups) BucketsLater() {
	if g.Config.BucketKeys == 0 || g.Healed {
		return
	}
	g.After(g.Now()+g.bucketPause(), func() {
		if !g.Healed {
			g.RefreshBuckets(g.Ordered[g.Choose(choose.SiteVictim, len(g.Ordered))].ID)
			g.BucketsLater()
		}
	})
}

// RefreshBuckets lets a region's leader work out the region's buckets now, and report them to PD some time later.
// False: the cluster has none ([Config.BucketKeys]), or the region has no leader that could.
func (g *Groups) RefreshBuckets(id ports.RegionID) bool {
	r := g.ByID[id]
	if r == nil || g.Config.BucketKeys == 0 {
		return false
	}
	if _, led := g.Serving(r); !led {
		return false
	}
	b := &r.buckets
	if keys, changed := CutBuckets(b.current, r.Range, g.keysIn(r.Range), g.Config.BucketKeys); changed {
		b.last = NextBucketVersion(r.Term, b.last)
		b.current = &ports.Buckets{Version: b.last, Keys: keys}
		g.Note(kernel.NoteBuckets, uint64(r.ID), b.last, uint64(len(keys)))
	}
	g.After(g.Now()+g.bucketPause(), func() { g.reportBuckets(r) })
	return true
}

// Buckets returns a region's buckets as its leader has them, nil when it has none; PD may have older ones. Nothing of
// them may be changed.
func (g *Groups) Buckets(id ports.RegionID) *ports.Buckets {
	if r := g.ByID[id]; r != nil {
		return r.buckets.current
	}
	return nil
}

// NextBucketVersion returns the version that follows: the leader's term, and a counter that begins anew with each
// (raftstore: store/util.rs: gen_bucket_version).
func NextBucketVersion(term, last uint64) uint64 {
	if last>>32 == term {
		return last + 1
	}
	return term << 32
}

// CutBuckets returns the bounds of buckets that hold about size keys, given those that there are, and whether they are
// others. Bounds stay where they are, but for two rules (raftstore: store/worker/split_check.rs: init_buckets,
// update_buckets): a bucket of twice the size is cut evenly (coprocessor/split_check/mod.rs: approximate_bucket_keys),
// and one of at most a third becomes part of the one before (region-bucket-merge-size-ratio), if the two are smaller
// than twice the size. TiKV looks only at buckets that much was written to; here all are looked at.
func CutBuckets(old *ports.Buckets, bounds ports.KeyRange, data [][]byte, size int) (keys [][]byte, changed bool) {
	if old == nil {
		keys = append([][]byte{bounds.Start}, cuts(data, size)...)
		return append(keys, bounds.End), true
	}
	inner := old.Keys[1 : len(old.Keys)-1]
	keys = append(keys, bounds.Start)
	before := 0
	for i := range len(inner) + 1 {
		held := data
		if i < len(inner) {
			end := sort.Search(len(data), func(n int) bool { return bytes.Compare(data[n], inner[i]) >= 0 })
			held, data = data[:end], data[end:]
		}
		at := cuts(held, size)
		if i > 0 && len(at) == 0 && 3*len(held) <= size && before+len(held) < 2*size {
			before += len(held)
			changed = true
			continue
		}
		if i > 0 {
			keys = append(keys, inner[i-1])
		}
		keys = append(keys, at...)
		before = len(held) / (len(at) + 1)
		changed = changed || len(at) > 0
	}
	return append(keys, bounds.End), changed
}

// cuts returns the keys at which data is cut into even parts of at least size keys, none if there is only one part.
func cuts(data [][]byte, size int) [][]byte {
	var at [][]byte
	parts := len(data) / size
	for i := 1; i < parts; i++ {
		at = append(at, data[i*len(data)/parts])
	}
	return at
}

// keysIn returns the keys in a range of PD's key space that hold data, in that space.
func (g *Groups) keysIn(r ports.KeyRange) [][]byte {
	var list [][]byte
	n, key := g.Stored()
	add := func(from, to int) { // of keys that ascend
		from += sort.Search(to-from, func(i int) bool { return bytes.Compare(key(from+i), r.Start) >= 0 })
		for ; from < to; from++ {
			k := key(from)
			if !r.Contains(k) {
				return
			}
			list = append(list, k)
		}
	}
	if !g.Config.Mixed {
		add(0, n)
		return list
	}
	add(0, g.Engine.Len())
	add(g.Engine.Len(), n)
	slices.SortFunc(list, bytes.Compare) // raw keys lie between others
	return list
}

// forgetBuckets takes away a region's buckets, because they do not fit it any more (raftstore: store/peer.rs:
// post_split; store/fsm/peer.rs: on_ready_commit_merge), or because a peer leads that does not have them. That one may
// have buckets of its own, but under a version of the term in which it came to be, which PD does not take.
func (r *Region) forgetBuckets() { r.buckets.current = nil }

// reportBuckets brings a region's buckets to PD, which takes them if they are newer than those that it has, and if it
// has the region (raftstore: store/fsm/peer.rs: on_report_region_buckets_tick; PD: server/cluster/cluster.go:
// processRegionBuckets, pkg/core/region.go: CompareAndSetReportBuckets).
func (g *Groups) reportBuckets(r *Region) {
	_, led := g.Serving(r)
	if b := r.buckets.current; led && b != nil && g.ByID[r.ID] == r && g.PD.Serves() {
		g.PD.HearBuckets(r.ID, b)
	}
}
