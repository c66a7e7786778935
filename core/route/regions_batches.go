package route

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// batch is one PD query for the regions of scattered keys: those of a call with many keys, or those of many queued
// lookups. In a large cluster, a page of adjacent regions would contain only one of these keys.
//
// A batch is not retried. The lookups that it does not serve get loads, which handle errors, gaps and outdated regions.
type batch struct {
	gen uint32
	// keys has the keys of the AskRegion lookups, and ends those of the AskRegionByEnd lookups. Both are sorted and
	// distinct once the query is sent.
	keys, ends [][]byte `fp:"shared"`
}

func (b *batch) add(q *lookup) {
	if q.Kind == ports.AskRegionByEnd {
		b.ends = append(b.ends, q.Key)
		return
	}
	b.keys = append(append(b.keys, q.Key), q.Keys...)
}

func (b *batch) len() int { return len(b.keys) + len(b.ends) }

// queryKeys returns the keys whose regions the batch fetches.
func (b *batch) queryKeys() [][]byte {
	keys := slices.Clone(b.keys)
	for _, end := range b.ends {
		keys = append(keys, justBelow(end))
	}
	return sortDistinct(keys)
}

// justBelow returns a key so close below end, which is not empty, that hardly any region starts between them.
func justBelow(end []byte) []byte {
	last := len(end) - 1
	if end[last] == 0 {
		return end[:last]
	}
	return append(end[:last:last], end[last]-1, 0xff, 0xff)
}

func sortDistinct(keys [][]byte) [][]byte {
	slices.SortFunc(keys, bytes.Compare)
	return slices.CompactFunc(keys, bytes.Equal)
}

// isBatchable reports whether the regions of single keys, in any version, suit a lookup. Most ranges lie in one region,
// so the lookup of a range needs a page only if it continues at the end of a cached region.
func (t *RegionTable) isBatchable(q *lookup, now ports.Instant) bool {
	switch {
	case q.unbatched || q.Newer != ports.RegionVersion{}:
		return false
	case q.Kind == ports.AskRegionByEnd:
		return len(q.Key) > 0
	}
	return q.Until == nil || len(q.Keys) > 0 || t.index.chunks.findByEnd(q.Key, now) == nil
}

// inBatch reports whether a batch in flight fetches the region of a lookup.
func (t *RegionTable) inBatch(ask *ports.Ask) bool {
	return slices.ContainsFunc(t.batches, func(b batch) bool {
		keys := b.keys
		if ask.Kind == ports.AskRegionByEnd {
			keys = b.ends
		}
		_, found := slices.BinarySearchFunc(keys, ask.Key, bytes.Compare)
		return found
	})
}

// startBatch starts a batch for a lookup that has several keys, or behind which more lookups are queued than one round
// of queries can serve. It reports whether it has done so.
func (t *RegionTable) startBatch(env *sm.Env, now ports.Instant, q *lookup, out *sm.Effects) bool {
	if len(q.Keys) == 0 && len(t.lookups.queue) < maxQueries || !t.isBatchable(q, now) || t.breaker.isOpen() {
		return false
	}
	var b batch
	b.add(q)
	t.fillBatch(&b, now, env.Knobs.RegionsPerLoad)
	if b.len() == 1 {
		return false
	}
	b.keys, b.ends = sortDistinct(b.keys), sortDistinct(b.ends)
	keys := b.queryKeys()
	b.gen, _ = t.send(env, now, &ports.Query{
		Kind: ports.QueryRegions, Key: keys[0], End: key.Next(keys[len(keys)-1]), Keys: keys,
		Limit: max(env.Knobs.RegionsPerLoad, len(keys)),
	}, out)
	t.batches = append(t.batches, b)
	return true
}

// fillBatch moves lookups from the front of the queue to b, up to limit keys in all. It passes over up to limit lookups
// that do not suit the batch, which keep their places.
func (t *RegionTable) fillBatch(b *batch, now ports.Instant, limit int) {
	queue, seen := t.lookups.queue, 0
	var passed []*lookup
	for ; seen < len(queue) && b.len() < limit && len(passed) < limit; seen++ {
		switch q := queue[seen]; {
		case q.heapIndex == notInHeap:
		case !t.isBatchable(q, now) || b.len()+len(q.Keys) >= limit:
			passed = append(passed, q)
		case !t.isCovered(q):
			b.add(q)
		}
	}
	clear(queue[:seen])
	t.lookups.queue = queue[seen-len(passed):]
	copy(t.lookups.queue, passed)
}

// onBatch handles PD's response to a batch, or its failure. It ignores the responses to other queries.
func (t *RegionTable) onBatch(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	i := slices.IndexFunc(t.batches, func(b batch) bool { return b.gen == ev.Tok.Gen })
	if i < 0 {
		return
	}
	t.insertResponse(env, ev, out)
	for _, k := range t.batches[i].keys {
		t.lookups.requeue(ports.AskRegion, k)
	}
	for _, end := range t.batches[i].ends {
		t.lookups.requeue(ports.AskRegionByEnd, end)
	}
	t.batches = slices.Delete(t.batches, i, i+1)
	t.pruneLoads(env, ev.Now, out)
}

// requeue queues the pending lookups of a key that a batch has not served.
func (q *regionLookups) requeue(kind ports.AskKind, k []byte) {
	x := q.index(kind)
	from := x.seek(func(other []byte) bool { return compareKeys(kind, other, k) >= 0 })
	for at := from; at.chunk < len(x.runs); at = (position{chunk: at.chunk + 1}) {
		for _, l := range x.runs[at.chunk][at.entry:] {
			if !bytes.Equal(l.Key, k) {
				return
			}
			l.unbatched = true
			q.queue = append(q.queue, l)
		}
	}
}
