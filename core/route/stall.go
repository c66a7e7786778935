package route

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A store is stalled if it responds to probes, but requests to its leaders go unanswered or get ServerIsBusy. PD moves
// the leaders off such a store, and there may be thousands. So once a store has stalled in stalledRegions regions
// without serving any request, its fail epoch is incremented. The next call for each region that it leads then tries
// another peer first.
const (
	stalledRegions = 3
	// stallTime is how long the store must have served nothing, so that requests cancelled together count as one.
	stallTime = 100 * time.Millisecond
	// stallInterval is the minimum time between two increments of the fail epoch. The increments repeat while the store is
	// stalled, because a leader that was confirmed there may still move later.
	stallInterval = time.Second
)

// leaderStalled is the fact that a region's presumed leader was unresponsive or busy.
type leaderStalled struct{}

// reportStalled reports that the target was unresponsive or busy, if it was tried as the presumed leader. An attempt
// after a detour is not reported: the detour may have used up its time, and the report would cause more detours.
func (c *Call) reportStalled(out *sm.Effects) {
	if !c.replaceable() && c.target == c.leader && !c.stateOf(c.target).confirmed {
		reportFact(ports.Fact{
			Kind: ports.FactValue, Region: c.region.RegionVersion, Store: c.endpoint.Store, Value: &leaderStalled{},
		}, out)
	}
}

// stall tracks a stalled store.
type stall struct {
	// region is the last region in which the store stalled.
	region ports.RegionID
	// due is the earliest instant for the next increment of the fail epoch.
	due ports.Instant
	// increments counts the fail epoch's increments due to stalls since the store last failed.
	increments uint32
}

// onStalled counts a region in which the store has stalled.
func (s *store) onStalled(now ports.Instant, region ports.RegionID) {
	q, e := &s.stall, *s.entry
	switch {
	case e.Liveness != sm.Reachable && !forwarded(&e), e.Stalled > 0 && q.region == region:
		return
	case e.Stalled == 0:
		q.due = max(q.due, now.Add(stallTime))
	}
	e.Stalled, q.region = min(e.Stalled+1, stalledRegions), region
	if e.Stalled == stalledRegions && now >= q.due {
		e.FailEpoch++
		q.due, q.increments = now.Add(stallInterval), q.increments+1
	} else if e.Stalled == s.entry.Stalled {
		return
	}
	s.entry = &e
}

// isCurrentEpoch reports whether a request with the given fail epoch was sent after the store's last failure.
// Increments due to stalls are ignored.
func (s *store) isCurrentEpoch(epoch uint32) bool {
	return s.entry.FailEpoch-epoch <= s.stall.increments
}

func (q *stall) fingerprint(h *sm.Hash) {
	h.Uint(uint64(q.region))
	h.Instant(q.due)
	h.Uint(uint64(q.increments))
}
