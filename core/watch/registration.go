package watch

import (
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// registration is the state of a span that is scanning or live.
type registration struct {
	store ports.StoreID
	// id identifies the registration on its feed. companion is the ID of the additional registration that bypasses a stale
	// lock, or zero; see the package comment.
	id, companion ports.FeedID
	// scanResolves is the timestamp up to which the span is resolved when the scan ends. It is the span's lockFree at the
	// time of the registration.
	scanResolves ports.Timestamp
	// silent counts the ticks since the registration's last event. The companion's events do not reset it.
	silent uint16
	// blocked is set if a lock seems to hold back the resolved timestamp: the last one equalled the span's, or was at
	// least stallTicks old. overdue is set if both were the case.
	blocked, overdue bool
	// nearRaw is set if the region can hold keys that begin with 'r', which TiKV's change feed mistakes for raw keys.
	nearRaw bool
	// prewrites holds the span's pending prewrites whose start_ts is below the ceiling. dropped is set if some were
	// dropped to save memory.
	prewrites entries
	dropped   bool
	// hasSpilled is set if the registration has returned committed rows during a catch-up.
	hasSpilled bool
}

// registrationID identifies a registration among those of all feeds.
type registrationID struct {
	store ports.StoreID
	ports.FeedID
}

const (
	// eagerRetries is the number of registrations in a row that may end before their span backs off. maxBackoff is the
	// longest backoff in ticks.
	eagerRetries = 2
	maxBackoff   = 4
	// silentTicks is how much longer than its store's interval of resolved timestamps a live registration may be silent.
	// The watch then ends the registration.
	silentTicks = 4
	// scanTicks is how long a registration may be silent during its scan, or while its store's interval is not known. A
	// store sends nothing while a scan waits for other scans or finds no rows (initializer.rs: initialize; delegate.rs:
	// on_min_ts).
	scanTicks = 64
	// silentTicks, scanTicks and pingTicks double with each timeout, at most maxTimeouts times. A scan may then be silent
	// for nine hours.
	maxTimeouts = 9
)

// register registers span i at its region's leader.
func (w *Watch) register(env *sm.Env, i int, region *sm.Region, to ports.Endpoint, out *sm.Effects) {
	f := w.openFeed(env, to, out)
	s := &w.spans.all[i]
	send := func(group requestGroup, keys ports.KeyRange) ports.FeedID {
		id := f.newID(region.ID, group)
		w.spans.byID[registrationID{to.Store, id}] = i
		out.Register(f.stream, &ports.FeedRegistration{FeedID: id, Epoch: region.Epoch, Checkpoint: s.resolved, Range: keys})
		return id
	}
	s.state = spanScanning
	s.registration = registration{
		store: to.Store, scanResolves: s.lockFree,
		nearRaw: env.Codec.Keyspace == nil && region.Range.Overlaps(rawPrefixRange()),
	}
	if s.staleLock {
		s.id = send(groupStaleLock, feedRange(env.Codec, s.keys))
		s.companion = send(groupCompanion, emptyRange(env.Codec, s.keys.Start))
	} else {
		s.id = send(groupOrdinary, feedRange(env.Codec, s.keys))
	}
	s.staleLock = false
	s.probed = false
	f.spans++
	f.scans++
	w.report.registrations++
}

// feedRange returns the bounds with which the non-empty range r is registered. The returned end is never empty, and is
// above the start: TiKV ignores both bounds if one is empty (service.rs: handle_register), and panics if they are
// reversed (delegate.rs: on_min_ts).
func feedRange(codec key.Codec, r ports.KeyRange) ports.KeyRange {
	if len(r.End) == 0 && codec.Keyspace == nil {
		r.End = codec.AboveAll()
		if r.Empty() {
			r.End = key.Next(r.Start)
		}
	}
	return ports.KeyRange{Start: codec.RegionKey(nil, r.Start), End: codec.RegionBound(nil, r.End)}
}

// emptyRange returns the bounds of a registration that covers no key, at the key at. They are never the empty key. TiKV
// would take that end as unbounded for rows but not for the registration's heap of locks, and panic when a row removes
// a lock that the heap lacks (delegate.rs: ObservedRange, sink_downstream_tidb).
func emptyRange(codec key.Codec, at []byte) ports.KeyRange {
	if len(at) == 0 {
		at = key.First()
	}
	bound := codec.RegionKey(nil, at)
	return ports.KeyRange{Start: bound, End: bound}
}

func (w *Watch) registeredSpans() (n int) {
	for i := range w.feeds {
		n += w.feeds[i].spans
	}
	return n
}

// forget drops span i's registration, which the store has ended or was asked to end. The next scan reports its
// prewrites again.
func (w *Watch) forget(i int) {
	s := &w.spans.all[i]
	delete(w.spans.byID, registrationID{s.store, s.id})
	delete(w.spans.byID, registrationID{s.store, s.companion})
	w.feedOf(s.store).spans--
	if s.state == spanScanning {
		w.feedOf(s.store).scans--
	}
	w.noteLostScan(s)
	w.buffer.prewriteBytes -= s.prewrites.bytes
	s.registration = registration{}
	s.state = spanLocating
	s.interrupted = true
}

// deregister ends span i's registration and its companion.
func (w *Watch) deregister(i int, out *sm.Effects) {
	s := &w.spans.all[i]
	out.Deregister(w.feedOf(s.store).stream, s.id)
	if s.hasCompanion() {
		out.Deregister(w.feedOf(s.store).stream, s.companion)
	}
	w.forget(i)
}

func (r *registration) hasCompanion() bool { return r.companion.Request != 0 }

// retry schedules the next registration of span i. overloaded means that the store has asked for a backoff.
func (w *Watch) retry(i int, overloaded bool) {
	s := &w.spans.all[i]
	s.failures = min(s.failures+1, eagerRetries+maxBackoff)
	if s.failures <= eagerRetries && !overloaded {
		w.spans.enqueue(i)
		return
	}
	s.state = spanBackoff
	s.backoff = max(s.failures, eagerRetries+1) - eagerRetries
}

// silenceLimit returns the ticks of silence that end a span's registration.
func (w *Watch) silenceLimit(s *span) uint16 {
	interval := w.feedOf(s.store).interval()
	if s.state == spanScanning || interval == 0 {
		return scanTicks << w.timeouts
	}
	return interval + silentTicks<<w.timeouts
}

// tickSpans counts a tick for each span. It reports whether silence has ended a registration.
func (w *Watch) tickSpans(out *sm.Effects) (timedOut bool) {
	for i := range w.spans.all {
		s := &w.spans.all[i]
		s.denials.tick(s.state)
		if s.state != spanScanning && s.state != spanQueued && s.state != spanUnused {
			increment(&s.idle)
		}
		switch {
		case s.state == spanBackoff && s.backoff > 1:
			s.backoff--
		case s.state == spanBackoff:
			w.spans.enqueue(i)
		case s.registered() && s.silent < w.silenceLimit(s):
			s.silent++
		case s.registered():
			timedOut = true
			w.deregister(i, out)
			w.retry(i, false)
		}
	}
	return timedOut
}

// onEvent handles an event of span i's registration or of its companion.
func (w *Watch) onEvent(env *sm.Env, now ports.Instant, i int, e *ports.FeedEvent, out *sm.Effects) {
	s := &w.spans.all[i]
	if e.FeedID == s.id {
		s.silent = 0
	}
	switch e.Kind {
	case ports.FeedRows:
		for n := 0; n < len(e.Rows) && e.FeedID == s.id && w.state == watchFollowing; n++ {
			w.onRow(s, &e.Rows[n])
		}
	case ports.FeedResolved:
		w.onResolved(env, now, s, e)
	case ports.FeedRegionError, ports.FeedCongested, ports.FeedDuplicate:
		w.onRegistrationEnded(i, e, out)
	case ports.FeedTooOld:
		w.fail(sm.Failure{
			Code: sm.FailTooOld,
			Text: "the cluster's data begins after the watch's position; scan the range again, and watch from there",
		})
	case ports.FeedIncompatible:
		w.fail(sm.Failure{
			Code: sm.FailUnsupported, Cause: ports.Cause{Text: e.Text},
			Text: "a store's change feed is incompatible; check its version",
		})
	case ports.FeedOtherCluster:
		cause := ports.Cause{Kind: ports.CauseOtherCluster, Text: e.Text}
		w.onWrongServer(now, s.store, sm.Failure{Code: sm.FailRejected, Cause: cause}, out)
	}
}

// onResolved advances a live span to a resolved timestamp. A span with a companion uses the companion's timestamps, but
// does not pass the start_ts of its oldest pending prewrite. If the span has dropped prewrites, the oldest one is not
// known, so the span uses the timestamps of its own registration.
func (w *Watch) onResolved(env *sm.Env, now ports.Instant, s *span, e *ports.FeedEvent) {
	source := s.id
	if s.hasCompanion() && !s.dropped {
		source = s.companion
	}
	if s.state != spanLive || e.FeedID != source || e.Resolved == noLimit {
		return
	}
	resolved := e.Resolved
	if source == s.companion && !s.prewrites.empty() {
		resolved = min(resolved, s.prewrites.first().StartTS)
	}
	repeated := resolved == s.resolved
	old := w.age(env, now, resolved) >= stallTicks*Tick
	s.blocked = repeated || old
	s.overdue = repeated && old
	s.failures = 0
	w.spans.raise(s, resolved)
}

// onRegistrationEnded schedules a new registration of span i after a store has ended the current one with an error. It
// does not update the region cache or the store cache: the next locator's request meets the same region error, if it
// still applies.
func (w *Watch) onRegistrationEnded(i int, e *ports.FeedEvent, out *sm.Effects) {
	s, fault := &w.spans.all[i], ports.FaultNone
	if e.Fault != nil {
		fault = e.Fault.Kind
	}
	overloaded := e.Kind == ports.FeedCongested || fault == ports.FaultServerIsBusy
	switch {
	case overloaded:
		w.notify(Notice{Kind: NoticeCongested, Store: s.store, Region: s.id.Region})
	case s.nearRaw && fault == ports.FaultRegionNotFound && s.failures > 0:
		w.notifyRawPrefix(s)
	}
	if fault == ports.FaultRegionNotFound {
		w.onRegionNotFound(s)
	}
	if e.Kind == ports.FeedDuplicate || s.hasCompanion() {
		w.deregister(i, out)
	} else {
		w.forget(i)
	}
	w.retry(i, overloaded)
}
