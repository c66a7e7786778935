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

// leaderStalled is the fact that a region's presumed leader was unresponsive or busy. If a coprocessor plan got no
// response, the fact's Wait is the plan's execution limit. That time counts towards stallTime. A coprocessor query
// sends its plans concurrently, so they all time out at once, and the stall would otherwise be detected only after a
// second timeout.
type leaderStalled struct{}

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
func (s *store) onStalled(now ports.Instant, region ports.RegionID, waited time.Duration) {
	q, e := &s.stall, *s.entry
	// If several plans time out together, the first has already made the store Suspect. The regions of the other plans
	// still count as stalled.
	responds := e.Liveness == sm.Reachable || isForwarded(&e) || e.Liveness == sm.Suspect && waited > 0
	switch {
	case !responds, e.Stalled > 0 && q.region == region:
		return
	case e.Stalled == 0:
		q.due = max(q.due, now.Add(max(stallTime-waited, 0)))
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

// silence tracks a store that leaves reads unanswered.
type silence struct {
	// region is the region of the last unanswered read.
	region ports.RegionID
	// until is when the store's silent mark expires. times counts its consecutive marks.
	until ports.Instant
	times uint8
}

// onSilent counts a read that the store left unanswered. After silentRegions regions, the store is treated as busy.
func (s *store) onSilent(now ports.Instant, region ports.RegionID) {
	q := &s.silence
	if now < q.until || q.region == region && s.entry.Silent < silentRegions {
		return
	}
	e := *s.entry
	e.Silent, q.region = min(e.Silent+1, silentRegions), region
	if e.Silent == silentRegions {
		q.until = now.Add(silenceFor(q.times))
		q.times = min(q.times+1, silentDoublings)
		e.BusyUntil = max(e.BusyUntil, q.until)
	}
	s.entry = &e
}

// onServed clears the store's stalled mark, and its silent mark unless keepsSilent is set.
func (s *store) onServed(keepsSilent bool) {
	if s.entry.Silent+s.entry.Stalled == 0 {
		return
	}
	e := *s.entry
	e.Stalled = 0
	if keepsSilent {
		s.entry = &e
		return
	}
	e.Silent = 0
	if e.BusyUntil == s.silence.until {
		e.BusyUntil = 0
	}
	s.entry, s.silence = &e, silence{}
}

func (q *silence) fingerprint(h *sm.Hash) {
	h.Uint(uint64(q.region))
	h.Instant(q.until)
	h.Uint(uint64(q.times))
}

// A store that reports a score of slowScore or more is slow (client-go: slow_score.go). A report expires after
// slowTime, because stores report their score only while they serve requests.
const (
	slowScore = 80
	slowTime  = 30 * time.Second
)

// onScore records the store's slow score. While the store stays slow, its entry is replaced only when less than half of
// slowTime remains.
func (s *store) onScore(now ports.Instant, score uint8) {
	e := *s.entry
	switch {
	case score < slowScore:
		e.SlowUntil = 0
	case e.SlowUntil < now.Add(slowTime/2):
		e.SlowUntil = now.Add(slowTime)
	}
	if e.SlowUntil != s.entry.SlowUntil {
		s.entry = &e
	}
}

// onBusy records how long the store expects to be busy. To avoid a new entry for every report, it skips the update
// while more than half of that time is already recorded.
func (s *store) onBusy(now ports.Instant, wait time.Duration) {
	if s.entry.BusyUntil > now.Add(wait/2) {
		return
	}
	e := *s.entry
	e.BusyUntil = now.Add(wait)
	s.entry = &e
}

// onNoisyGroups replaces the resource groups that the store blames for its overload.
func (s *store) onNoisyGroups(now ports.Instant, names []string) {
	e := *s.entry
	e.NoisyGroups, e.NoisyUntil = names, now.Add(ports.HealthFeedbackTTL)
	s.entry = &e
}
