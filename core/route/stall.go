package route

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A store stalls if it answers probes, but leaves requests for its leaders unanswered, or is busy. PD moves the leaders
// away from such a store, and it may have had thousands. So when it has stalled in stalledRegions regions and served
// nothing in between, its fail epoch moves: the next call for each of its regions asks another peer first, once.
const (
	stalledRegions = 3
	// stallTime is how long the store must have served nothing: requests that are cancelled together count as one.
	stallTime = 100 * time.Millisecond
	// stallInterval is the least time between two moves of the epoch. It moves again while the store stalls, since
	// leaders that were found to be there still may leave later.
	stallInterval = time.Second
)

// leaderStalled is the value of the fact.
type leaderStalled struct{}

// learnStalled reports that the target has not answered, or is busy, if it was asked as the presumed leader. An
// attempt after a detour does not count: the detour may have taken its time, and the report would cause more of them.
func (c *Call) learnStalled(out *sm.Effects) {
	if !c.replaceable() && c.target == c.leading && !c.at(c.target).confirmed {
		learn(ports.Fact{
			Kind: ports.FactValue, Region: c.region.RegionVersion, Store: c.to.Store, Value: &leaderStalled{},
		}, out)
	}
}

// stall is what the table keeps of a store that stalls.
type stall struct {
	// region is the last one in which it has stalled.
	region ports.RegionID
	// due is the instant from which on the epoch may move.
	due ports.Instant
	// moves is how often the epoch has moved for this reason since the store has last failed.
	moves uint32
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
		q.due, q.moves = now.Add(stallInterval), q.moves+1
	} else if e.Stalled == s.entry.Stalled {
		return
	}
	s.entry = &e
}

// current reports whether a request of a fail epoch was sent after the store's last failure. Stalls do not count.
func (s *store) current(epoch uint32) bool { return s.entry.FailEpoch-epoch <= s.stall.moves }

func (q *stall) fingerprint(h *sm.Hash) {
	h.Uint(uint64(q.region))
	h.Instant(q.due)
	h.Uint(uint64(q.moves))
}
