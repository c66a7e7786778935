package route

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A lookup that no load covers starts a new load only while fewer than maxQueries queries are in flight and fewer than
// maxLoads loads are waiting for PD. Other lookups are queued. Stalled loads do not count against the limits while they
// back off.
//
// With PD 30 ms away the limits allow only 270 queries a second. So once lookups queue, each query fetches up to
// Knobs.RegionsPerLoad regions, 34,000 a second in all: a page that begins at a lookup's key, or a batch for a long
// queue (see regions_batches.go).
const (
	maxQueries = 8
	maxLoads   = 64
)

// load is one region query to PD, with its retries. It exists as long as a pending lookup needs its result.
type load struct {
	kind ports.QueryKind
	// key and end are the queried keys. Only QueryRegions and pages use end.
	key, end []byte `fp:"shared"`
	// page makes a QueryRegion also fetch the regions after key. Lookups of other keys do not wait for the page, which
	// may end long before them.
	page bool
	// gen is the generation of the query in flight or of the backoff timer.
	gen       uint32
	inBackoff bool
	// sentAt is the start of the last query.
	sentAt ports.Instant
	// stalled means that PD has responded, but has no usable region yet.
	stalled bool
	// gap means that PD has no region containing key, and the load is querying where the next region starts.
	gap bool
	// fresh demands a response from the PD leader, because an earlier response was unusable.
	fresh   bool
	retries backoff.Backoff
	// charged is the store whose reload budget has paid for the query, or 0.
	charged ports.StoreID
}

// covers reports whether the load's result may serve a lookup.
func (l *load) covers(ask *ports.Ask) bool {
	switch l.kind {
	case ports.QueryRegion:
		return ask.Kind == ports.AskRegion && bytes.Equal(ask.Key, l.key)
	case ports.QueryRegionByEnd:
		return ask.Kind == ports.AskRegionByEnd && bytes.Equal(ask.Key, l.key)
	case ports.QueryRegions:
		return ask.Kind == ports.AskRegion && bytes.Compare(l.key, ask.Key) <= 0 && beforeEnd(ask.Key, l.end)
	case ports.QueryStore, ports.QueryStores, ports.QueryRegionByID:
	}
	return false
}

// touches reports whether the load fetches a region in the given range.
func (l *load) touches(rng ports.KeyRange) bool {
	switch l.kind {
	case ports.QueryRegion:
		return rng.Contains(l.key)
	case ports.QueryRegionByEnd:
		return containsByEnd(rng, l.key)
	case ports.QueryRegions:
		return overlap(rng, ports.KeyRange{Start: l.key, End: l.end})
	case ports.QueryStore, ports.QueryStores, ports.QueryRegionByID:
	}
	return false
}

// ensureLoad starts a load for a lookup unless an existing load covers it. It returns false if a load is needed but the
// limits allow none.
func (t *RegionTable) ensureLoad(env *sm.Env, now ports.Instant, q *lookup, out *sm.Effects) bool {
	if t.isCovered(q) {
		return true
	}
	if t.atLoadLimit() {
		return false
	}
	if len(t.loads) == 0 && now.Sub(t.pdErrorAt) > env.Knobs.PDTimeout && !t.breaker.isOpen() {
		t.pdError = ports.Cause{} // the error is from an earlier outage
	}
	if t.startBatch(env, now, q, out) {
		return true
	}
	ask := &q.Ask
	l := load{kind: ports.QueryRegion, key: ask.Key, fresh: ask.Newer != ports.RegionVersion{}}
	switch {
	case ask.Kind == ports.AskRegionByEnd:
		l.kind = ports.QueryRegionByEnd
	case ask.Until != nil && beforeEnd(ask.Key, ask.Until):
		l.page, l.end = true, ask.Until
	case t.paging && !l.fresh:
		l.page = t.aheadGen == 0 && (t.preload.gen == 0 || !bytes.Equal(t.preload.from, l.key)) // no page is fetched twice
	}
	t.query(env, now, &l, out)
	t.loads = append(t.loads, l)
	return true
}

// isCovered reports whether a lookup can wait for a load or a batch that exists.
func (t *RegionTable) isCovered(q *lookup) bool {
	return t.coveringLoad(-1, &q.Ask) != nil || !q.unbatched && t.inBatch(&q.Ask)
}

// atLoadLimit reports whether the limits forbid another load.
func (t *RegionTable) atLoadLimit() bool {
	queries, waiting := t.countLoads()
	return queries >= maxQueries || queries+waiting >= maxLoads
}

// countLoads returns the number of queries in flight, and the number of loads that back off after an error.
func (t *RegionTable) countLoads() (queries, waiting int) {
	queries = len(t.batches)
	for i := range t.loads {
		switch l := &t.loads[i]; {
		case !l.inBackoff:
			queries++
		case !l.stalled:
			waiting++
		}
	}
	return queries, waiting
}

// query sends a load's query to PD. If the circuit breaker holds the query back, the load backs off instead.
func (t *RegionTable) query(env *sm.Env, now ports.Instant, l *load, out *sm.Effects) {
	q := &ports.Query{Kind: l.kind, Key: l.key, Fresh: l.fresh}
	switch {
	case l.gap:
		q.Kind, q.Limit = ports.QueryRegions, 1
	case l.kind == ports.QueryRegions, l.page:
		q.Kind, q.End, q.Limit = ports.QueryRegions, l.end, max(env.Knobs.RegionsPerLoad, 1)
	}
	l.gen, l.inBackoff = t.send(env, now, q, out)
	l.stalled, l.sentAt = false, now
}

// backOff arms the timer for the next query.
func (l *load) backOff(env *sm.Env, now ports.Instant, kind backoff.Kind, out *sm.Effects) {
	l.pause(env, now.Add(l.retries.Next(kind, &env.Rand, 0)), kind, out)
}

func (l *load) pause(env *sm.Env, until ports.Instant, kind backoff.Kind, out *sm.Effects) {
	tok := env.Token()
	l.gen, l.inBackoff, l.fresh = tok.Gen, true, true
	out.Arm(tok, until, kind.String())
}

// loadAwaiting returns the index of the load that is waiting for ev, or -1.
func (t *RegionTable) loadAwaiting(ev *ports.Event, pausing bool) int {
	return slices.IndexFunc(t.loads, func(l load) bool { return l.gen == ev.Tok.Gen && l.inBackoff == pausing })
}

func (t *RegionTable) onPlaced(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	i := t.loadAwaiting(ev, false)
	if i < 0 {
		return
	}
	t.recordResult(env, ev)
	l := &t.loads[i]
	t.settleReload(l, ev.Now, ev.Regions)
	reached, further := l.key, false
	for j := range ev.Regions {
		r := &ev.Regions[j]
		if !t.insert(env, ev.Now, r, r.Leader) {
			continue
		}
		t.completeLookups(r.Range, ev.Now, out)
		t.readAhead(env, ev.Now, l, r.Range, out)
		// The response covers the keys only as far as its regions are contiguous.
		if !r.Range.Contains(reached) {
			continue
		}
		reached, further = r.Range.End, true
		if len(reached) == 0 {
			break
		}
	}
	key, needed := t.neededKey(i)
	switch {
	case !needed:
		t.loads = slices.Delete(t.loads, i, i+1)
	case l.kind == ports.QueryRegions && further && len(reached) > 0 && bytes.Compare(reached, key) <= 0:
		// The response hit its region limit before the key, so fetch the next page.
		l.key = key
		t.query(env, ev.Now, l, out)
	default:
		t.stall(env, ev, i, key, out)
	}
	t.startQueuedLoads(env, ev.Now, out)
}

// stall schedules a retry of load i, because PD's response had no usable region for a needed key. All lookups for the
// same region, or for the same gap between PD's regions, share this load. Lookups for other keys do not wait for it.
func (t *RegionTable) stall(env *sm.Env, ev *ports.Event, i int, key []byte, out *sm.Effects) {
	l := &t.loads[i]
	at := slices.IndexFunc(ev.Regions, func(r ports.Region) bool { return l.matches(&r, key) })
	next := nextRegionStart(ev.Regions, key)
	asked := l.gap
	l.gap = false
	switch {
	case at >= 0:
		// PD does not have the newer region yet, or the cache has a region that no longer exists.
		t.markConflictingEntry(ev.Now, &ev.Regions[at])
		l.stalled = true
		l.backOff(env, ev.Now, backoff.RegionMiss, out)
		t.narrow(env, ev.Now, i, ev.Regions[at].Range, out)
	case next != nil && l.kind != ports.QueryRegionByEnd:
		l.stalled = true
		l.backOff(env, ev.Now, backoff.PDRPC, out)
		t.narrow(env, ev.Now, i, ports.KeyRange{Start: key, End: next}, out)
	case l.kind == ports.QueryRegion && !asked:
		l.gap, l.fresh = true, true
		t.query(env, ev.Now, l, out)
	default:
		// PD has no region there: its region tree has a gap, or it has just started.
		if l.kind == ports.QueryRegions {
			l.key = key
		}
		l.stalled = true
		l.backOff(env, ev.Now, backoff.PDRPC, out)
	}
}

// nextRegionStart returns the smallest region start above key, or nil if there is none.
func nextRegionStart(regions []ports.Region, key []byte) (start []byte) {
	for i := range regions {
		if r := regions[i].Range; bytes.Compare(r.Start, key) > 0 && (start == nil || bytes.Compare(r.Start, start) < 0) {
			start = r.Start
		}
	}
	return start
}

// narrow restricts load i to a range for which PD's regions are missing or outdated. A new load takes over the keys
// after that range.
func (t *RegionTable) narrow(env *sm.Env, now ports.Instant, i int, rng ports.KeyRange, out *sm.Effects) {
	l := &t.loads[i]
	if l.kind == ports.QueryRegionByEnd {
		return
	}
	before := *l
	l.kind, l.key, l.end = ports.QueryRegions, slices.Clone(rng.Start), slices.Clone(rng.End)
	if before.kind != ports.QueryRegions || len(rng.End) == 0 || !beforeEnd(rng.End, before.end) {
		return
	}
	t.loads = append(t.loads, load{kind: ports.QueryRegions, key: l.end, end: before.end, fresh: true})
	last := len(t.loads) - 1
	key, needed := t.neededKey(last)
	if !needed {
		t.loads = t.loads[:last]
		return
	}
	t.loads[last].key = key
	t.query(env, now, &t.loads[last], out)
}

// matches reports whether r is the region that the load needs for key.
func (l *load) matches(r *ports.Region, key []byte) bool {
	if l.kind == ports.QueryRegionByEnd {
		return containsByEnd(r.Range, key)
	}
	return r.Range.Contains(key)
}

func (t *RegionTable) onRefused(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	i := t.loadAwaiting(ev, false)
	if i < 0 {
		return
	}
	t.recordResult(env, ev)
	if isPermanent(ev.Cause.Kind) {
		t.failLookups(&t.loads[i], ev.Cause, out)
		t.loads = slices.Delete(t.loads, i, i+1)
		t.startQueuedLoads(env, ev.Now, out)
		return
	}
	l := &t.loads[i]
	l.pause(env, ev.Now.Add(l.retries.After(backoff.PDRPC, &env.Rand, ev.Now.Sub(l.sentAt))), backoff.PDRPC, out)
	t.pruneLoads(env, ev.Now, out)
}

// isPermanent reports whether no retry of a query that failed with this cause can succeed.
func isPermanent(cause ports.CauseKind) bool {
	switch cause {
	case ports.CauseClosed, ports.CauseRejected, ports.CauseMalformed, ports.CauseUnimplemented,
		ports.CauseOtherCluster:
		return true
	case ports.CauseNone, ports.CauseTimeout, ports.CauseConnection, ports.CauseNotFound, ports.CauseHung:
	}
	return false
}

// failLookups fails all lookups that the load covers.
func (t *RegionTable) failLookups(l *load, cause ports.Cause, out *sm.Effects) {
	x, from := t.seekLookups(l)
	all := func(*lookup) bool { return true }
	for _, q := range x.removeMatching(from, func(q *lookup) bool { return l.covers(&q.Ask) }, all) {
		t.lookups.complete(q, cause, out)
	}
}

// seekLookups returns the index and position of the first lookup that the load may cover. The lookups that a load
// covers are contiguous.
func (t *RegionTable) seekLookups(l *load) (*lookupIndex, position) {
	kind := ports.AskRegion
	if l.kind == ports.QueryRegionByEnd {
		kind = ports.AskRegionByEnd
	}
	x := t.lookups.index(kind)
	return x, x.seek(func(key []byte) bool { return compareKeys(kind, key, l.key) >= 0 })
}

func (t *RegionTable) onLoadTimer(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	i := t.loadAwaiting(ev, true)
	if i < 0 {
		return
	}
	if _, needed := t.neededKey(i); !needed {
		t.loads = slices.Delete(t.loads, i, i+1)
	} else {
		t.query(env, ev.Now, &t.loads[i], out)
	}
	t.startQueuedLoads(env, ev.Now, out)
}

// pruneLoads drops the loads in backoff that no lookup needs any more, and starts loads for queued lookups.
func (t *RegionTable) pruneLoads(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for i := len(t.loads) - 1; i >= 0; i-- {
		if !t.loads[i].inBackoff {
			continue
		}
		if _, needed := t.neededKey(i); !needed {
			t.loads = slices.Delete(t.loads, i, i+1)
		}
	}
	t.startQueuedLoads(env, now, out)
}

// completeLookups answers all pending lookups in a range that the cache can now serve.
func (t *RegionTable) completeLookups(rng ports.KeyRange, now ports.Instant, out *sm.Effects) {
	served := func(q *lookup) bool {
		t.lookups.visits++
		return t.canServe(&q.Ask, now)
	}
	x := &t.lookups.byKey
	from := x.seek(func(key []byte) bool { return bytes.Compare(key, rng.Start) >= 0 })
	completed := x.removeMatching(from, func(q *lookup) bool { return beforeEnd(q.Key, rng.End) }, served)
	x = &t.lookups.byEnd
	from = x.seek(func(key []byte) bool { return len(key) == 0 || bytes.Compare(key, rng.Start) > 0 })
	endsInRange := func(q *lookup) bool { return containsByEnd(rng, q.Key) }
	completed = append(completed, x.removeMatching(from, endsInRange, served)...)
	for _, q := range completed {
		t.lookups.complete(q, ports.Cause{}, out)
	}
}

// neededKey returns the smallest key of a pending lookup that only the load at the given index covers, or false if
// there is none. Ignoring lookups that another load covers prevents duplicate queries to PD.
func (t *RegionTable) neededKey(at int) ([]byte, bool) {
	l := t.loads[at]
	for {
		x, from := t.seekLookups(&l)
		q := x.at(from)
		t.lookups.visits++
		if q == nil || !l.covers(&q.Ask) {
			return nil, false
		}
		other := t.coveringLoad(at, &q.Ask)
		switch {
		case other == nil:
			return q.Key, true
		case l.kind != ports.QueryRegions || other.kind == ports.QueryRegions && len(other.end) == 0:
			return nil, false
		case other.kind == ports.QueryRegions:
			l.key = other.end
		default:
			l.key = key.Next(q.Key)
		}
	}
}

// coveringLoad returns a load that covers a lookup, ignoring the load at index except. It returns nil if there is none.
func (t *RegionTable) coveringLoad(except int, ask *ports.Ask) *load {
	for i := range t.loads {
		if i != except && t.loads[i].covers(ask) {
			return &t.loads[i]
		}
	}
	return nil
}

// startQueuedLoads starts loads for queued lookups, as far as the limits allow.
func (t *RegionTable) startQueuedLoads(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for !t.atLoadLimit() {
		q := t.lookups.next()
		if q == nil {
			return
		}
		t.lookups.visits++
		t.ensureLoad(env, now, q, out)
	}
}

// clone copies a load. The copy shares the keys, which are never modified.
func (l *load) clone() load { return *l }

func (l *load) fingerprint(h *sm.Hash) {
	h.Uint(uint64(l.kind))
	h.Bytes(l.key)
	h.Bytes(l.end)
	h.Gen(l.gen)
	h.Bool(l.inBackoff)
	h.Instant(l.sentAt)
	h.Bool(l.stalled)
	h.Bool(l.gap)
	h.Bool(l.page)
	h.Bool(l.fresh)
	h.Uint(uint64(l.charged))
	l.retries.Fingerprint(h)
}
