package route

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

const (
	// electionWait bounds each wait of a call while its region may be electing a leader: for PD, for a probably
	// unreachable store, and between two rounds.
	electionWait = 500 * time.Millisecond
	// newerRegionWait bounds the wait for a newer version of a region that failed. Afterwards the old version is tried
	// again, because PD may never get a newer version.
	newerRegionWait = 5 * time.Second
	// maxLookups is the number of cache lookups without an attempt after which a call backs off before the next lookup.
	maxLookups = 4
)

// locate finds the region to use. It returns false if the call has to wait or has finished.
func (c *Call) locate(env *sm.Env, now ports.Instant, out *sm.Effects) bool {
	key := c.encodeKey(env)
	r := c.newestEntry(c.find(env, key, now))
	switch {
	case r == nil && c.lookups >= maxLookups:
		c.lookups = 0
		c.backOff(env, now, backoff.RegionMiss, 0, out)
		return false
	case r == nil:
		c.lookUpRegion(env, now, key, out)
		return false
	case c.spec.By == ByRegion && c.region != nil && r.Epoch.Version < c.region.Epoch.Version && c.round.count == 0:
		// The entry has expired, and PD has reported an older one. A regrouping would wait for a newer version than the
		// call's, which has not failed. After a round of failures it may be gone, and the cache, which no longer has it,
		// would never reload it.
		r = c.region
	case c.spec.By == ByRegion && !sameRange(r.RegionVersion, c.spec.Region):
		c.regroup()
		return false
	}
	c.adopt(r)
	return true
}

// sameRange reports whether two versions of a region cover the same keys. It ignores conf_ver: a membership change
// keeps the range, and the entry with the newer peers may be evicted while PD still has only the version with the older
// peers.
func sameRange(a, b ports.RegionVersion) bool {
	return a.ID == b.ID && a.Epoch.Version == b.Epoch.Version
}

// encodeKey returns the key in PD's key space, in the environment's scratch memory.
func (c *Call) encodeKey(env *sm.Env) []byte {
	switch c.spec.By {
	case ByKey, ByRegion:
		env.Scratch = env.Codec.RegionKey(env.Scratch[:0], c.spec.Key)
	case ByEnd:
		env.Scratch = env.Codec.RegionBound(env.Scratch[:0], c.spec.Key)
	case ByBound:
		env.Scratch = append(env.Scratch[:0], c.spec.Key...)
	}
	return env.Scratch
}

// locatesByEnd reports whether the region is found from its end.
func (c *Call) locatesByEnd() bool { return c.spec.By == ByEnd || c.spec.By == ByBound }

func (c *Call) find(env *sm.Env, key []byte, now ports.Instant) *sm.Region {
	if c.locatesByEnd() {
		return env.Regions.FindByEnd(key, now)
	}
	return env.Regions.Find(key, now)
}

// newestEntry returns the newer of the cached entry and the call's local entry, or nil if neither is usable.
func (c *Call) newestEntry(view *sm.Region) *sm.Region {
	if view != nil && !newer(view.RegionVersion, c.staleVersion) {
		view = nil
	}
	if c.localEntry == nil {
		return view
	}
	switch {
	case view == nil:
		return c.localEntry
	case view.RegionVersion == c.localEntry.RegionVersion:
		if len(view.Peers) < len(c.localEntry.Peers) || BucketVersion(view) < BucketVersion(c.localEntry) {
			return c.localEntry
		}
	case newer(c.localEntry.RegionVersion, view.RegionVersion):
		return c.localEntry
	}
	c.localEntry = nil
	return view
}

// lookUpRegion sends a lookup to the region cache.
func (c *Call) lookUpRegion(env *sm.Env, now ports.Instant, key []byte, out *sm.Effects) {
	ask := &ports.Ask{Kind: ports.AskRegion, Key: slices.Clone(key), Deadline: c.spec.Deadline}
	if c.locatesByEnd() {
		ask.Kind = ports.AskRegionByEnd
	}
	switch {
	case c.staleVersion != ports.RegionVersion{}:
		ask.Newer, ask.Deadline = c.staleVersion, min(ask.Deadline, now.Add(newerRegionWait))
	case c.region != nil:
		ask.Deadline = min(ask.Deadline, now.Add(electionWait))
	}
	c.lookups++
	c.state = callLocating
	tok := c.token(env)
	ask.Waiter.Tok = tok
	out.Ask(tok, ask)
}

func (c *Call) onLocating(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind != ports.EventTell {
		return
	}
	switch ev.Cause.Kind {
	case ports.CauseNone:
	case ports.CauseClosed, ports.CauseRejected, ports.CauseMalformed, ports.CauseUnimplemented,
		ports.CauseOtherCluster:
		c.failPermanently(ev.Cause)
		return
	case ports.CauseTimeout, ports.CauseConnection, ports.CauseNotFound, ports.CauseHung:
		c.recordLookupFailure(pdCause(env, ev.Cause))
		c.staleVersion = ports.RegionVersion{}
		if c.region == nil && ev.Now < c.spec.Deadline {
			c.backOff(env, ev.Now, backoff.PDRPC, 0, out)
			return
		}
		// PD has returned nothing newer, so continue with the current entry and the stores' hints.
		c.localEntry = c.region
	}
	c.route(env, ev.Now, out)
}

// pdCause returns why PD has not returned a region. It prefers PD's last error, which is more informative than the
// cause with which the lookup ended.
func pdCause(env *sm.Env, cause ports.Cause) ports.Cause {
	if env.Trouble.Kind != ports.CauseNone {
		return env.Trouble
	}
	return cause
}

// failPermanently finishes the call with an error that no retry can fix.
func (c *Call) failPermanently(cause ports.Cause) {
	c.cause = cause
	if cause.Kind == ports.CauseMalformed {
		c.fail(sm.FailProtocol)
		return
	}
	c.fail(sm.FailRejected)
}

// regroup finishes a call whose required region version is no longer valid.
func (c *Call) regroup() {
	c.state, c.waitGen = callFinished, 0
	c.result = callResult{kind: Regroup}
}

// adopt makes r the region entry in use. It keeps the current round's peer states. The call keeps its presumed leader
// unless r has a different version or leader than the previous entry.
func (c *Call) adopt(r *sm.Region) {
	old := c.region
	if r == old {
		return
	}
	c.region = r
	switch {
	case old == nil || c.state != callFinished && len(c.peerStates) == 0 && c.round == round{}:
		// No round is in progress, so the cached leader is more recent than the call's presumed leader.
		c.leader = r.Leading
		return
	case old.RegionVersion != r.RegionVersion:
		c.leader = r.Leading
		c.round = round{count: c.round.count, answered: c.round.answered}
	case r.Peers[r.Leading].ID != old.Peers[old.Leading].ID:
		c.leader = r.Leading
		if c.inBacklog() && c.queuedAt != 0 {
			// The earlier responses predate the election. Asking a follower first would mean another wait in its backlog.
			c.peerStates = c.peerStates[:0]
		}
	default:
		c.leader = max(peerIndex(r.Peers, old.Peers[c.leader].ID), 0)
	}
	if len(c.peerStates) == 0 {
		return
	}
	kept := make([]peerState, len(r.Peers))
	for i, p := range r.Peers {
		if j := peerIndex(old.Peers, p.ID); j >= 0 && j < len(c.peerStates) {
			kept[i] = c.peerStates[j]
			if old.RegionVersion != r.RegionVersion {
				kept[i].notLeader, kept[i].suspect = false, false
			}
		}
	}
	c.peerStates = kept
}
