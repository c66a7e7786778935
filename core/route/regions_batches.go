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
	// keys are sorted and distinct.
	keys [][]byte `fp:"shared"`
}

// isBatchable reports whether a lookup needs only the regions of single keys, in any version.
func (q *lookup) isBatchable() bool {
	return q.Kind == ports.AskRegion && !q.unbatched && q.Newer == ports.RegionVersion{} &&
		(q.Until == nil || len(q.Keys) > 0)
}

// inBatch reports whether a batch in flight fetches the region of a lookup.
func (t *RegionTable) inBatch(ask *ports.Ask) bool {
	return ask.Kind == ports.AskRegion && slices.ContainsFunc(t.batches, func(b batch) bool {
		_, found := slices.BinarySearchFunc(b.keys, ask.Key, bytes.Compare)
		return found
	})
}

// startBatch starts a batch for a lookup that has several keys, or behind which more lookups are queued than one round
// of queries can serve. It reports whether it has done so.
func (t *RegionTable) startBatch(env *sm.Env, now ports.Instant, q *lookup, out *sm.Effects) bool {
	if !q.isBatchable() || t.breaker.isOpen() || len(q.Keys) == 0 && len(t.lookups.queue) < maxQueries {
		return false
	}
	keys := t.dequeueKeys(append([][]byte{q.Key}, q.Keys...), env.Knobs.RegionsPerLoad)
	if len(keys) == 1 {
		return false
	}
	slices.SortFunc(keys, bytes.Compare)
	keys = slices.CompactFunc(keys, bytes.Equal)
	gen, _ := t.send(env, now, &ports.Query{
		Kind: ports.QueryRegions, Key: keys[0], End: key.Next(keys[len(keys)-1]), Keys: keys,
		Limit: max(env.Knobs.RegionsPerLoad, len(keys)),
	}, out)
	t.batches = append(t.batches, batch{gen: gen, keys: keys})
	return true
}

// dequeueKeys takes lookups from the front of the queue and appends their keys, up to limit keys in all.
func (t *RegionTable) dequeueKeys(keys [][]byte, limit int) [][]byte {
	for q := t.lookups.peek(); q != nil && q.isBatchable() && len(keys)+len(q.Keys) < limit; q = t.lookups.peek() {
		t.lookups.next()
		if !t.isCovered(q) {
			keys = append(append(keys, q.Key), q.Keys...)
		}
	}
	return keys
}

// onBatch handles PD's response to a batch, or its failure. It ignores the responses to other queries.
func (t *RegionTable) onBatch(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	i := slices.IndexFunc(t.batches, func(b batch) bool { return b.gen == ev.Tok.Gen })
	if i < 0 {
		return
	}
	t.insertResponse(env, ev, out)
	for _, k := range t.batches[i].keys {
		t.lookups.requeue(k)
	}
	t.batches = slices.Delete(t.batches, i, i+1)
	t.pruneLoads(env, ev.Now, out)
}

// requeue queues the pending lookups of a key that a batch has not served.
func (q *regionLookups) requeue(k []byte) {
	x := &q.byKey
	from := x.seek(func(other []byte) bool { return bytes.Compare(other, k) >= 0 })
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
