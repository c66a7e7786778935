package route

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// minUnansweredTime is how long a request must have been in flight before a cancelled call reports it as unanswered.
// Calls are also cancelled for reasons unrelated to stores.
const minUnansweredTime = 10 * time.Millisecond

// maxTrackedPeers is the number of a region's peers for which the region cache tracks failures, one bit each.
const maxTrackedPeers = 64

// reportUnservedPeers tells the region cache which peers failed to serve the call in its final round. Otherwise the
// next call would repeat the same attempts, and calls with short deadlines would never get past them.
//
// The leader is not reported if another peer confirmed it in this round. The detour through that peer may be why time
// ran out, so the next call goes straight to the leader with its full timeout. The region is still reloaded from PD: a
// follower returns NotLeader before it compares epochs, so the key may belong to another region by now.
func (c *Call) reportUnservedPeers(out *sm.Effects) {
	if c.region == nil {
		return
	}
	c.reportUnservedFollowers(out)
	c.reportUnservedLeader(out)
	if t := c.stateOf(c.leader); t.attempts > 0 && t.confirmed {
		// A fact without a peer only triggers the reload.
		reportFact(ports.Fact{Kind: ports.FactUnserved, Region: c.region.RegionVersion, Key: c.region.Range.Start}, out)
	}
}

// reportUnservedLeader reports the leader if it failed to serve the call. It also runs after a replica has served a
// read, because the region cache would otherwise not learn that the leader may have changed.
func (c *Call) reportUnservedLeader(out *sm.Effects) {
	if t := c.stateOf(c.leader); t.attempts > 0 && !t.confirmed {
		c.reportUnserved(c.leader, out)
	}
}

// reportUnservedFollowers reports the peers other than the leader that did not respond.
func (c *Call) reportUnservedFollowers(out *sm.Effects) {
	for i := range c.peerStates {
		if t := &c.peerStates[i]; i != c.leader && t.failed && (t.attempts > 0 || !t.triedAsReplica) {
			c.reportUnserved(i, out)
		}
	}
}

func (c *Call) reportUnserved(i int, out *sm.Effects) {
	reportFact(ports.Fact{
		Kind: ports.FactUnserved, Region: c.region.RegionVersion, Key: c.region.Range.Start, Peer: c.region.Peers[i],
	}, out)
}

// reportSilent reports that peer i failed to serve a read that other peers can serve. store is the peer's store if it
// did not respond at all, and 0 otherwise.
func (c *Call) reportSilent(i int, store ports.StoreID, out *sm.Effects) {
	reportFact(ports.Fact{
		Kind: ports.FactSilent, Region: c.region.RegionVersion, Key: c.region.Range.Start, Peer: c.region.Peers[i],
		Store: store,
	}, out)
}

// reportStalled reports that the target was unresponsive or busy, if it was tried as the presumed leader. An attempt
// after a detour through another peer is not reported: the detour may have used up the attempt's time, and the report
// would cause more detours.
func (c *Call) reportStalled(out *sm.Effects) {
	if c.hasFallbackPeer() || c.target != c.leader || c.stateOf(c.target).confirmed {
		return
	}
	f := ports.Fact{
		Kind: ports.FactValue, Region: c.region.RegionVersion, Store: c.endpoint.Store, Value: &leaderStalled{},
	}
	if c.runsPlan() && c.state == callSending {
		f.Wait = c.header.MaxExecution
	}
	reportFact(f, out)
}

// reportDormantStores reports that the region's dormant stores are needed. A call that goes straight to a leader on a
// healthy store needs no other store and reports nothing. picked is the next peer to try, or -1 if none is left.
func (c *Call) reportDormantStores(env *sm.Env, picked int, out *sm.Effects) {
	if picked == c.leader && len(c.peerStates) == 0 && c.replicas() == nil {
		if s := env.Stores.Store(c.region.Peers[picked].Store); s == nil || !s.Dormant {
			return
		}
	}
	for _, p := range c.region.Peers {
		ReportWanted(env.Stores.Store(p.Store), out)
	}
}

// ReportWanted reports that a caller could use a store, if the store is dormant. s may be nil.
func ReportWanted(s *sm.Store, out *sm.Effects) {
	if s != nil && s.Dormant {
		reportFact(ports.Fact{Kind: ports.FactValue, Store: s.ID, Value: &storeWanted{}}, out)
	}
}

// reportFact sends a fact to the caches. Facts outlive the step, so each is allocated separately.
func reportFact(f ports.Fact, out *sm.Effects) { out.Learn(&f) }

// slowResponse is the latency from which other calls are likely to have given up on the same peer meanwhile.
const slowResponse = 100 * time.Millisecond

// markedInFlight reports whether another call has marked the target, the cached leader, as unserved while a slow
// attempt was in flight. A heartbeat does that to a leader that is slower than the heartbeat's short deadline. Unless
// the response clears the mark, the next call loses a slow round trip to a follower. An overloaded store keeps
// the mark: clearing it there lowers the goodput after a failover.
func (c *Call) markedInFlight(env *sm.Env, now ports.Instant) bool {
	if now.Sub(c.sentAt) < slowResponse || c.window(env).Active {
		return false
	}
	r := env.Regions.Find(c.region.Range.Start, now)
	return r != nil && r.RegionVersion == c.region.RegionVersion && unserved(r, r.Leading) &&
		r.Peers[r.Leading].ID == c.region.Peers[c.target].ID
}

// reportLeading reports to the region cache that peer i is the leader.
func (c *Call) reportLeading(i int, out *sm.Effects) {
	reportFact(ports.Fact{
		Kind: ports.FactLeader, Region: c.region.RegionVersion, Key: c.region.Range.Start, Peer: c.region.Peers[i],
	}, out)
}

// showsTimelyReads reports whether the response shows that the target serves replica reads in time. Writes have a queue
// of their own, and a read that only the leader can serve may have waited for much longer than a replica read would.
func (c *Call) showsTimelyReads(now ports.Instant) bool {
	return c.hasFallbackPeer() || !c.spec.Verb.Proposes() && now.Sub(c.sentAt) < minUnansweredTime
}

// reportPeerAlive reports that the previously unresponsive target has responded.
func (c *Call) reportPeerAlive(keepsSilent bool, out *sm.Effects) {
	reportFact(ports.Fact{
		Kind: ports.FactStoreAlive, Region: c.region.RegionVersion, Key: c.region.Range.Start,
		Peer: c.region.Peers[c.target], Store: c.endpoint.Store, Via: c.header.Via.Store, KeepsSilent: keepsSilent,
	}, out)
}

// reportStoreAlive reports that the target's store has responded.
func (c *Call) reportStoreAlive(out *sm.Effects) {
	reportFact(ports.Fact{Kind: ports.FactStoreAlive, Store: c.endpoint.Store}, out)
}

func (c *Call) reportStoreMismatch(out *sm.Effects) {
	reportFact(ports.Fact{Kind: ports.FactStoreMismatch, Store: c.endpoint.Store, FailEpoch: c.failEpoch}, out)
}

func (c *Call) reportStoreFailed(out *sm.Effects) {
	reportFact(ports.Fact{
		Kind: ports.FactStoreFailed, Store: c.endpoint.Store, Via: c.header.Via.Store, FailEpoch: c.failEpoch,
		TimedOut: c.cause.Kind == ports.CauseTimeout,
	}, out)
}

// maxLateness is the longest delay with which a running process notices an attempt's deadline.
const maxLateness = 100 * time.Millisecond

// processPaused reports whether the client process was suspended during the attempt in flight, which shows as a
// deadline noticed late. The response may then be unread in a socket, so the missing response is no evidence against
// the peer.
func (c *Call) processPaused(now ports.Instant) bool {
	return now.Sub(c.sentAt)-c.Allowance(c.sentAt) > maxLateness
}

// isOverdue reports whether the attempt has outlasted its store's estimated wait, if any, while the client process was
// running. A plan may take any time up to its execution limit, at which a healthy store ends it with an error.
func (c *Call) isOverdue(now ports.Instant) bool {
	elapsed := now.Sub(c.sentAt)
	return elapsed >= c.stateOf(c.target).estimatedWait && !c.processPaused(now) &&
		(!c.runsPlan() || elapsed >= c.header.MaxExecution)
}

// refreshInterval is how often reads that select replicas by label or role make the caches query PD: for all stores,
// and for each region that lacks a healthy matching replica. The refresh is needed because no request fails when a
// region gains a replica or a store's labels change, and entries in use do not expire.
const refreshInterval = time.Minute

// labelsUsed is the fact that a read selected replicas by label. replicaMissed is the fact that a region has no healthy
// replica that matches a read's policy.
type (
	labelsUsed    struct{}
	replicaMissed struct{}
)

// requestRefresh reports the facts that make the caches refresh labels and replicas, if a refresh is due. It runs after
// store s has served a read with a replica policy.
func (c *Call) requestRefresh(env *sm.Env, now ports.Instant, s *sm.Store, out *sm.Effects) {
	r := c.replicas()
	if len(r.Labels) > 0 && s != nil && now >= s.Reviewed.Add(refreshInterval) {
		reportFact(ports.Fact{Kind: ports.FactValue, Store: s.ID, Value: &labelsUsed{}}, out)
	}
	if now >= failureMarks(c.region).Review && !c.hasWantedReplica(env, now, r) {
		reportFact(ports.Fact{
			Kind: ports.FactValue, Region: c.region.RegionVersion, Key: c.region.Range.Start, Value: &replicaMissed{},
		}, out)
	}
}

// hasWantedReplica reports whether the region has a replica that matches the read's policy and is not known to be
// failing. A failing replica does not count, because PD will replace it.
func (c *Call) hasWantedReplica(env *sm.Env, now ports.Instant, r *ports.Replicas) bool {
	for i := range c.region.Peers {
		p := &c.region.Peers[i]
		s := env.Stores.Store(p.Store)
		if !holdsRows(p, s) || excludes(r, p) || !hasLabels(s, r.Labels) || !policySelects(r.Policy, p, i == c.leader) {
			continue
		}
		switch status := c.storeStatus(s); {
		case i == c.target:
			return true
		case status != reachable && status != unresolved, c.isDown(i), isDegraded(s, now), silent(c.region, i, now):
		default:
			return true
		}
	}
	return false
}

// Divided reports to the region cache that the region which served the call was split into the given regions, which
// come from the reply and are in key order. It returns copies that the caller may keep. The call must be Finished with
// a reply.
func (c *Call) Divided(into []ports.Region, out *sm.Effects) []ports.Region {
	regions := make([]ports.Region, len(into))
	for i := range into {
		regions[i] = cloneRegion(&into[i])
	}
	reportFact(ports.Fact{
		Kind: ports.FactEpoch, Region: c.region.RegionVersion, Key: c.region.Range.Start, Regions: regions,
		Store: c.endpoint.Store,
	}, out)
	return regions
}
