package route

import (
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// RegionTable is the region cache: the hosted machine that maps keys to regions. It answers lookups from its entries or
// loads regions from PD. Only a few loads run at a time, and each serves all lookups for its range.
//
//	ask ──known──▶ tell
//	 │
//	 └─unknown─▶ load ──placed──▶ insert ──▶ tell the waiters
//	              ▲  │                 └──▶ backoff (PD has nothing newer, or a gap)
//	              │  └──refused──▶ backoff
//	              └──────timer───────┘           (at a lookup's deadline: tell timeout)
//
// Entries never overlap. A newer region replaces every entry that it overlaps, and a region that is older than an
// overlapping entry is rejected. TiKV increases the epoch's version with every split and merge, so of two regions that
// contain the same key, the region with the greater version is newer. But versions start again after an unsafe recovery
// or a restore from a backup. So an entry needs verification when its leader fails to serve a call, or when PD
// contradicts it. A served call verifies the entry. Once an entry has needed verification for newerRegionWait, any
// region that overlaps the entry is accepted.
//
// The zero value is an empty cache. Not safe for concurrent use; its views are.
type RegionTable struct {
	index   regionIndex
	view    *regionView `fp:"-"`
	changed bool        `fp:"-"`
	loads   []load
	batches []batch
	// paging means that a lookup has been queued since a lookup last found no query in flight.
	paging bool
	// bucketLoads are the queries for buckets in flight.
	bucketLoads []bucketLoad
	// lookups are the pending lookups. Each is either covered by a load or queued.
	lookups regionLookups
	// Each entry has a slot, which is the index of its access bit. slots is the number of slots allocated so far, and free
	// lists those not in use.
	slots uint32
	free  []uint32
	// accessBits marks the entries that were used since the periodic eviction last visited them.
	accessBits []uint64
	// cursor is the chunk at which the next eviction pass resumes.
	cursor int
	// pdError is the error of the last PD query. It is zero once PD responds again.
	pdError ports.Cause
	// pdErrorAt is when a PD query last failed.
	pdErrorAt ports.Instant
	breaker   breaker
	preload   preload
	budgets   reloadBudgets
	checks    pendingChecks
	// aheadGen is the generation of the read-ahead query in flight, or 0.
	aheadGen uint32
}

// Step implements [sm.Machine].
func (t *RegionTable) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("route.RegionTable", t.stateName(), ev.Kind)
	if t.stepPreload(env, ev, out) {
		return
	}
	switch ev.Kind {
	case ports.EventAsk:
		t.onAsk(env, ev, out)
	case ports.EventLearn:
		t.onLearn(env, ev, out)
	case ports.EventPlaced:
		t.onPlaced(env, ev, out)
		t.onBatch(env, ev, out)
		t.onBucketsLoaded(env, ev, out)
		t.onReadAhead(env, ev, out)
	case ports.EventRefused:
		t.onRefused(env, ev, out)
		t.onBatch(env, ev, out)
		t.onBucketsLoaded(env, ev, out)
		t.onReadAhead(env, ev, out)
	case ports.EventTimer:
		t.onTimer(env, ev, out)
	case ports.EventSweep:
		t.onSweep(env, ev)
		t.checks.prune(ev.Now)
	case ports.EventStart, ports.EventReply, ports.EventLost, ports.EventUnsent, ports.EventTimestamp,
		ports.EventProbed, ports.EventCancel, ports.EventTell:
	}
}

// View returns an immutable snapshot, safe for concurrent use.
func (t *RegionTable) View() sm.RegionView {
	if t.view == nil || t.changed {
		t.view, t.changed = t.index.snapshot(), false
	}
	return t.view
}

// Changed reports whether the cache has changed since the last call of View.
func (t *RegionTable) Changed() bool { return t.view == nil || t.changed }

// Trouble returns the error of the last PD query, or the zero cause if PD is responding.
func (t *RegionTable) Trouble() ports.Cause { return t.pdError }

// Len returns the number of entries.
func (t *RegionTable) Len() int { return t.index.count }

// Learns implements [sm.Table].
func (t *RegionTable) Learns(_ *sm.Env, _ ports.Instant, fact *ports.Fact) bool {
	switch fact.Kind {
	case ports.FactLeader, ports.FactEpoch, ports.FactRegionGone, ports.FactUnserved, ports.FactSilent:
		return true
	case ports.FactStoreAlive:
		return fact.Peer.ID != 0
	case ports.FactStoreFailed, ports.FactStoreMismatch, ports.FactStoreBusy,
		ports.FactTxn, ports.FactTimestamp, ports.FactStoreScore, ports.FactLocksLeft:
	case ports.FactValue:
		switch fact.Value.(type) {
		case *replicaMissed, *bucketsChanged, *leaderChanged, *leaderChecked:
			return true
		}
	}
	return false
}

// Answers implements [sm.Table].
func (t *RegionTable) Answers(ask *ports.Ask) bool {
	return ask.Kind == ports.AskRegion || ask.Kind == ports.AskRegionByEnd || asks[ForgetRegions](ask) ||
		asks[BucketLookup](ask) || asks[checkRequest](ask) || asks[checkRelease](ask)
}

// Publish implements [sm.Table].
func (t *RegionTable) Publish(v *sm.Views) bool {
	if !t.Changed() && v.Trouble == t.pdError {
		return false
	}
	v.Regions, v.Trouble, v.RegionCount = t.View(), t.pdError, t.Len()
	return true
}

// Done implements [sm.Machine]: a table never ends.
func (t *RegionTable) Done() bool { return false }

func (t *RegionTable) onAsk(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	ask := ev.Ask
	if ask == nil || !t.Answers(ask) {
		return
	}
	if asks[ForgetRegions](ask) {
		t.forget(ask, out)
		return
	}
	if want, ok := ask.Value.(*BucketLookup); ok {
		t.onBucketLookup(env, ev, want, out)
		return
	}
	if check, ok := ask.Value.(*checkRequest); ok {
		t.checks.request(ev.Now, check.region, ask, out)
		return
	}
	if check, ok := ask.Value.(*checkRelease); ok {
		t.checks.release(ev.Now, check.region, ask.Waiter, out)
		return
	}
	if t.canServe(ask, ev.Now) {
		out.Tell(ask.Waiter, ports.Cause{})
		return
	}
	if ask.Deadline <= ev.Now {
		out.Tell(ask.Waiter, ports.Cause{Kind: ports.CauseTimeout})
		return
	}
	q := t.lookups.add(env, ask, out)
	if queries, _ := t.countLoads(); queries == 0 {
		t.paging = false
	}
	if !t.ensureLoad(env, ev.Now, q, out) {
		t.paging = true
		t.lookups.queue = append(t.lookups.queue, q)
	}
}

// canServe reports whether the cache holds the region that a lookup needs.
func (t *RegionTable) canServe(ask *ports.Ask, now ports.Instant) bool {
	var r *sm.Region
	switch ask.Kind {
	case ports.AskRegion:
		r = t.index.chunks.find(ask.Key, now)
	case ports.AskRegionByEnd:
		r = t.index.chunks.findByEnd(ask.Key, now)
	case ports.AskStore, ports.AskStoreAgain, ports.AskSafePoint, ports.AskValue, ports.AskStoreBack:
	}
	return r != nil && newer(r.RegionVersion, ask.Newer)
}

// newer reports whether v supersedes the version that failed. Of two regions that contain the same key, the one with
// the greater version is newer.
func newer(v, failed ports.RegionVersion) bool {
	switch {
	case failed == ports.RegionVersion{}:
		return true
	case v.ID == failed.ID:
		return v.Epoch.Newer(failed.Epoch)
	}
	return v.Epoch.Version > failed.Epoch.Version
}

func (t *RegionTable) onLearn(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	f := ev.Fact
	if f == nil {
		return
	}
	switch f.Kind {
	case ports.FactLeader:
		t.onLeader(env, ev.Now, f)
	case ports.FactEpoch:
		t.onEpoch(env, ev.Now, f, out)
		for i := range f.Regions {
			t.completeLookups(f.Regions[i].Range, ev.Now, out)
		}
		t.pruneLoads(env, ev.Now, out)
	case ports.FactRegionGone, ports.FactUnserved:
		t.onUnserved(env, ev.Now, f, out)
	case ports.FactSilent:
		t.onSilent(ev.Now, f)
	case ports.FactStoreAlive:
		t.onServed(f)
	case ports.FactStoreFailed, ports.FactStoreMismatch, ports.FactStoreBusy,
		ports.FactTxn, ports.FactTimestamp, ports.FactStoreScore, ports.FactLocksLeft:
	case ports.FactValue:
		switch value := f.Value.(type) {
		case *bucketsChanged:
			t.onBucketsChanged(f, value)
		case *leaderChanged:
			t.markNewLeader(f, ev.Now.Add(newLeaderTime))
		case *leaderChecked:
			t.markNewLeader(f, 0)
			t.checks.finish(f.Region.ID, out)
		default:
			t.onReplicaMissed(env, ev.Now, f, out)
		}
	}
}

// entry returns the entry with exactly the region version that a fact refers to, or nil.
func (t *RegionTable) entry(f *ports.Fact) (position, *sm.Region) {
	at, ok := t.index.chunks.floor(f.Key)
	if !ok {
		return at, nil
	}
	r := t.index.chunks.at(at)
	if r.RegionVersion != f.Region {
		return at, nil
	}
	return at, r
}

// onLeader records a region's leader together with its store's current fail epoch, so that earlier failures of the
// store no longer count against the leader.
func (t *RegionTable) onLeader(env *sm.Env, now ports.Instant, f *ports.Fact) {
	at, old := t.entry(f)
	if old == nil {
		return
	}
	leading := peerIndex(old.Peers, f.Peer.ID)
	if leading < 0 {
		t.onNewLeader(env, now, at, old, f.Peer)
		return
	}
	epoch := storeEpoch(env, old.Peers[leading].Store)
	if leading == old.Leading && epoch == old.FailEpoch && !unserved(old, leading) {
		return
	}
	r := *old
	setLeader(env, now, &r, leading)
	t.index.replace(at, &r)
	t.changed = true
}

// onNewLeader adds a leader that has served the region before PD has reported that peer.
func (t *RegionTable) onNewLeader(env *sm.Env, now ports.Instant, at position, old *sm.Region, leader ports.Peer) {
	if leader.ID == 0 || leader.Store == 0 || !canLead(&leader) {
		return
	}
	r := *old
	r.Peers = append(slices.Clone(r.Peers), leader)
	setLeader(env, now, &r, len(r.Peers)-1)
	t.index.replace(at, &r)
	t.changed = true
}

// expiry returns the end of a TTL that starts now, with jitter.
func (t *RegionTable) expiry(env *sm.Env, now ports.Instant) ports.Instant {
	limit := uint64(max(env.Knobs.RegionTTLJitter, 0))
	return now.Add(env.Knobs.RegionTTL + time.Duration(env.Rand.Below(limit)))
}

// onEpoch inserts the regions that a store reported in place of the version that failed. If they do not include the
// failed region's ID, the region is reloaded from PD.
func (t *RegionTable) onEpoch(env *sm.Env, now ports.Instant, f *ports.Fact, out *sm.Effects) {
	known := false
	for i := range f.Regions {
		r := &f.Regions[i]
		known = known || r.ID == f.Region.ID
		leader := ports.PeerID(0)
		if p, ok := r.PeerOn(f.Store); ok {
			leader = p.ID
		}
		inserted := &ports.Fact{Region: r.RegionVersion, Key: r.Range.Start}
		_, cached := t.entry(inserted)
		if t.insert(env, now, r, leader) && cached == nil {
			t.markNewLeader(inserted, now.Add(newLeaderTime))
		}
	}
	if !known {
		t.onUnserved(env, now, f, out)
	}
}

// expired reports whether an entry's TTL has run out.
func expired(r *sm.Region, now ports.Instant) bool { return r.Expiry <= now }

func (t *RegionTable) onTimer(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if t.lookups.onTimer(env, ev, out) {
		t.pruneLoads(env, ev.Now, out)
		return
	}
	t.onLoadTimer(env, ev, out)
}

func (t *RegionTable) stateName() string {
	if len(t.loads)+len(t.batches) > 0 {
		return "loading"
	}
	return "idle"
}

// CloneInto implements [sm.Cloneable]. Both caches share the existing chunks, and copy a chunk before modifying it.
func (t *RegionTable) CloneInto(dst *RegionTable) {
	t.index.snapshot()
	loads, free, marks := dst.loads[:0], dst.free[:0], dst.accessBits[:0]
	*dst = *t
	dst.loads = loads
	for i := range t.loads {
		dst.loads = append(dst.loads, t.loads[i].clone())
	}
	dst.lookups, dst.bucketLoads = t.lookups.clone(), cloneBucketLoads(t.bucketLoads)
	dst.batches, dst.budgets = slices.Clone(t.batches), slices.Clone(t.budgets)
	dst.checks = t.checks.clone()
	dst.free = append(free, t.free...)
	dst.accessBits = append(marks, t.accessBits...)
}

// Fingerprint implements [sm.Machine].
func (t *RegionTable) Fingerprint(h *sm.Hash) {
	h.Int(len(t.index.chunks))
	for _, c := range t.index.chunks {
		c.fingerprint(h)
	}
	h.Int(len(t.loads))
	for i := range t.loads {
		t.loads[i].fingerprint(h)
	}
	for i := range t.bucketLoads {
		t.bucketLoads[i].fingerprint(h)
	}
	for _, b := range t.batches {
		h.Gen(b.gen)
		h.Keys(b.keys)
		h.Keys(b.ends)
	}
	h.Bool(t.paging)
	t.lookups.fingerprint(h)
	h.Uint(uint64(t.slots))
	h.Int(len(t.free))
	for _, s := range t.free {
		h.Uint(uint64(s))
	}
	h.Int(len(t.accessBits))
	for _, m := range t.accessBits {
		h.Uint(m)
	}
	h.Int(t.cursor)
	h.Cause(t.pdError)
	h.Instant(t.pdErrorAt)
	t.breaker.fingerprint(h)
	t.preload.fingerprint(h)
	t.budgets.fingerprint(h)
	t.checks.fingerprint(h)
	h.Gen(t.aheadGen)
}

// String implements [sm.Machine].
func (t *RegionTable) String() string {
	return fmt.Sprintf("route.RegionTable %s: %d regions, %d loads, %d waiters",
		t.stateName(), t.index.count, len(t.loads)+len(t.batches), t.lookups.len())
}
