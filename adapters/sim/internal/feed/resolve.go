package feed

import (
	"cmp"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// tickLater schedules the store's next resolved timestamps, at a multiple of the interval.
func (srv *Server) tickLater(e *endpoint) {
	if !e.ticking {
		e.ticking = true
		interval := ports.Instant(srv.config.Interval)
		srv.After(srv.Now()-srv.Now()%interval+interval, func() { srv.tick(e) })
	}
}

// tick advances and sends the resolved timestamps of the regions whose leader has a quorum. A store ticks only while it
// has registrations (endpoint.rs: register_min_ts_event, on_min_ts).
func (srv *Server) tick(e *endpoint) {
	e.ticking = false
	e.initialized = slices.DeleteFunc(e.initialized, func(r *registration) bool { return r.ended })
	if len(e.initialized) == 0 {
		return
	}
	srv.tickLater(e)
	if e.store.Hung {
		return
	}
	limit := srv.minTS(e)
	advanced := make([]*registration, 0, len(e.initialized))
	for _, r := range e.initialized {
		if !r.ended && srv.validateRegion(r.observed) && r.observed.region.Cut == 0 {
			r.resolved = max(r.resolved, min(limit, r.oldestLock()))
			advanced = append(advanced, r)
		}
	}
	sendResolved(advanced)
}

// minTS returns the highest resolved timestamp that the store may report, or 0 while PD is unavailable. It also raises
// the store's max_ts, so that later 1PC and async commits get a commit_ts above the result.
func (srv *Server) minTS(e *endpoint) ports.Timestamp {
	if !srv.PD.Serves() {
		return 0
	}
	ts := srv.PD.Allocate()
	if srv.config.Lag > 0 {
		ts = ports.ComposeTimestamp(max(0, ts.Physical()-srv.config.Lag.Milliseconds()), 0)
	}
	e.store.MaxTS = max(e.store.MaxTS, ts)
	return min(ts, e.store.Memory.Oldest())
}

// firstGroup is the number of regions in a request ID's first message of resolved timestamps.
const firstGroup = 8

// sendResolved sends each registration a resolved timestamp. Like TiKV, it sorts the regions of one request ID by their
// resolved timestamps, lowest first, and divides them into groups of growing size. Every region gets the lowest
// timestamp of its group, so a region can get a lower timestamp than it got before (endpoint.rs: emit_resolved_ts).
func sendResolved(list []*registration) {
	byRequest := func(a, b *registration) int {
		return cmp.Or(cmp.Compare(a.feed.ID, b.feed.ID), cmp.Compare(a.Request, b.Request))
	}
	slices.SortFunc(list, func(a, b *registration) int {
		return cmp.Or(byRequest(a, b), cmp.Compare(a.resolved, b.resolved), cmp.Compare(a.Region, b.Region))
	})
	first, size := 0, firstGroup
	for i, r := range list {
		switch {
		case byRequest(list[first], r) != 0:
			first, size = i, firstGroup
		case i-first == size:
			first, size = i, 4*size
		}
		r.send(ports.FeedEvent{Kind: ports.FeedResolved, Resolved: list[first].resolved})
	}
}
