package route

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Scans and other calls that walk over a range look up one region at a time, each at the bound of the previous region.
// The region cache recognizes such a walk by a run of adjacent entries, and loads a page of the next regions in the
// background. No lookup waits for that query, and it is not retried. One page at a time is 4,300 regions a second with
// PD 30 ms away; a faster walk gets further pages through its own lookups.

// walkRegions is the number of adjacent regions that a walk must have crossed before the cache reads ahead.
const walkRegions = 4

// readAhead starts to load the next page of regions if the lookup l appears to come from a walk over adjacent regions,
// such as a scan. loaded is the range of the region that l has just returned.
func (t *RegionTable) readAhead(env *sm.Env, now ports.Instant, l *load, loaded ports.KeyRange, out *sm.Effects) {
	if t.aheadGen != 0 || l.page || t.breaker.isOpen() {
		return
	}
	var next ports.KeyRange
	var walks bool
	page := max(env.Knobs.RegionsPerLoad, 1)
	switch {
	case l.kind == ports.QueryRegion && bytes.HasPrefix(l.key, loaded.Start): // a bound may be a part of an encoded key
		next, walks = t.index.chunks.gapAbove(loaded)
	case l.kind == ports.QueryRegionByEnd && bytes.Equal(l.key, loaded.End):
		next, walks = t.index.chunks.gapBelow(loaded, page)
	}
	if walks && !slices.ContainsFunc(t.loads, func(l load) bool { return l.page && bytes.Equal(l.key, next.Start) }) {
		t.aheadGen, _ = t.send(env, now, &ports.Query{
			Kind: ports.QueryRegions, Key: next.Start, End: next.End, Limit: page,
		}, out)
	}
}

// gapAbove returns the uncached keys that follow the entry for rng, if an ascending walk has arrived at that entry.
func (cs chunks) gapAbove(rng ports.KeyRange) (gap ports.KeyRange, walks bool) {
	at, _ := cs.floor(rng.Start)
	for p, n := at, 0; n < walkRegions; n++ {
		before, ok := cs.before(p)
		if !ok || !bytes.Equal(cs.at(before).Range.End, cs.at(p).Range.Start) {
			return gap, false
		}
		p = before
	}
	gap.Start = rng.End
	if after, ok := cs.after(at); ok {
		gap.End = cs.at(after).Range.Start
	}
	return gap, len(gap.Start) > 0 && !gap.Empty()
}

// gapBelow returns uncached keys that precede the entry for rng, if a descending walk has arrived at that entry. PD
// lists regions only in ascending order, so a page from the start of a large gap would be far from the walk. The gap is
// therefore limited to the keys with the prefix that the start keys of the walk's last regions have in common. At most
// a page of regions counts for that prefix.
func (cs chunks) gapBelow(rng ports.KeyRange, page int) (gap ports.KeyRange, walks bool) {
	at, _ := cs.floor(rng.Start)
	top, crossed := at, 0
	for ; crossed < max(page, walkRegions); crossed++ {
		after, ok := cs.after(top)
		if !ok || !bytes.Equal(cs.at(top).Range.End, cs.at(after).Range.Start) {
			break
		}
		top = after
	}
	gap = ports.KeyRange{Start: commonPrefix(rng.Start, cs.at(top).Range.Start), End: rng.Start}
	if before, ok := cs.before(at); ok && bytes.Compare(cs.at(before).Range.End, gap.Start) > 0 {
		gap.Start = cs.at(before).Range.End
	}
	return gap, crossed >= walkRegions && bytes.Compare(gap.Start, gap.End) < 0
}

func commonPrefix(a, b []byte) []byte {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:n:n]
}

// onReadAhead handles PD's response to the read-ahead query. It ignores the responses to other queries.
func (t *RegionTable) onReadAhead(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if t.aheadGen == 0 || ev.Tok.Gen != t.aheadGen {
		return
	}
	t.aheadGen = 0
	t.insertResponse(env, ev, out)
	t.pruneLoads(env, ev.Now, out)
}

// insertResponse caches the result of a query that is not retried, and answers the lookups that it serves.
func (t *RegionTable) insertResponse(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	t.recordResult(env, ev)
	for i := range ev.Regions {
		if r := &ev.Regions[i]; t.insert(env, ev.Now, r, r.Leader) {
			t.completeLookups(r.Range, ev.Now, out)
		}
	}
}
