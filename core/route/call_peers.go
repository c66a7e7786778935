package route

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

const (
	// leaderAttempts and leaderTime limit the attempts and the time that a round spends on the presumed leader (client-go:
	// 10 attempts, 50 s).
	leaderAttempts = 10
	leaderTime     = 50 * time.Second
	// suspectAfterBusy is the number of ServerIsBusy errors without a wait estimate that makes the leader suspect. From
	// then on, each such error makes the call check with other peers whether the leader has changed, because a store can
	// report busy before it checks leadership (tikv: src/read_pool.rs, before the Raft check).
	suspectAfterBusy = 2
	// A read is sent to a store that probes do not reach once in unreachableRounds rounds, even though other peers
	// respond.
	unreachableRounds = 4
)

// peerState records a call's attempts at one peer in the current round.
type peerState struct {
	attempts uint8
	// spent is the total duration of the attempts.
	spent time.Duration
	// estimatedWait is the queue time that the store reported when it rejected a read for exceeding the busy threshold.
	estimatedWait time.Duration
	// notLeader means that the peer denied being the leader. failed means that it gave no usable response. suspect means
	// that its store stays busy, so the call checks with other peers whether it is still the leader.
	notLeader, failed, suspect bool
	// triedAsReplica means that the peer got a replica read or stale read, or was skipped because the read could not wait
	// for it. These do not count in attempts and spent.
	triedAsReplica bool
	// rejected means that the server at the store's address rejected the request at the transport level, or that its
	// certificate failed verification.
	rejected bool
	// confirmed means that another peer named this peer as the leader, or that it has served a leader check.
	confirmed bool
	// retryAt is the end of the backoff that the store demanded. The call waits for it when the peer is picked again or no
	// peer is left, but not before trying another peer.
	retryAt ports.Instant
}

// round is the state of one pass over a region's peers.
type round struct {
	// count is the number of earlier rounds of the call.
	count uint8
	// answered means that some peer has responded.
	answered bool
	// limitReached means that an attempt has ended at the read's AttemptTimeout, in this round or an earlier one.
	// unlimited means that this happened in an earlier round, so that the limit no longer applies.
	limitReached, unlimited bool
	// busyPeer is the presumed leader that has returned ServerIsBusy without a wait estimate. busyCount counts these
	// errors, up to suspectAfterBusy. Both carry over to later rounds.
	busyCount uint8
	busyPeer  ports.PeerID
	// timeout, if not 0, shortens the next attempt: a replica read, or a request to a probably unreachable store.
	timeout time.Duration
}

// stateOf returns a copy of peer i's state, which is zero if nothing was recorded.
func (c *Call) stateOf(i int) peerState {
	if i < len(c.peerStates) {
		return c.peerStates[i]
	}
	return peerState{}
}

// editState returns peer i's state for modification.
func (c *Call) editState(i int) *peerState {
	if n := len(c.region.Peers); len(c.peerStates) < n {
		c.peerStates = append(c.peerStates, make([]peerState, n-len(c.peerStates))...)
	}
	return &c.peerStates[i]
}

// storeStatus summarizes the store cache's entry for a store. Greater values are worse.
type storeStatus uint8

const (
	unresolved storeStatus = iota
	reachable
	suspected
	unreachable
	removed
)

// statusOf returns a store's status for requests that a proxy store can forward.
func statusOf(s *sm.Store) storeStatus { return statusVia(s, s != nil && isForwarded(s)) }

// storeStatus returns a store's status for this call. A proxy does not make a store reachable for a call that cannot
// use it.
func (c *Call) storeStatus(s *sm.Store) storeStatus {
	return statusVia(s, s != nil && c.proxyFor(s).Store != 0)
}

// peerStatus returns the status of peer i's store.
func (c *Call) peerStatus(env *sm.Env, i int) storeStatus {
	return c.storeStatus(env.Stores.Store(c.region.Peers[i].Store))
}

func statusVia(s *sm.Store, hasProxy bool) storeStatus {
	switch {
	case s == nil:
		return unresolved
	case s.State == ports.StoreTombstone || s.Address == "":
		return removed
	case hasProxy:
		return reachable
	}
	switch s.Liveness {
	case sm.Reachable:
		return reachable
	case sm.Suspect:
		return suspected
	case sm.Unreachable:
		return unreachable
	}
	return removed
}

// pick chooses a peer and makes the call Ready. It may first have to wait for the store's address, a backoff,
// admission, tokens, a leader check or a slot.
func (c *Call) pick(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.skipLateCheck(env, now, out)
	i, unreached := c.choose(env, now)
	c.reportDormantStores(env, i, out)
	if c.onTiFlash() {
		ReviewPeers(c.region, now, out)
	}
	if i < 0 {
		c.endRound(env, now, out)
		return
	}
	s := env.Stores.Store(c.region.Peers[i].Store)
	if c.storeStatus(s) == unresolved {
		c.resolve(env, now, i, out)
		return
	}
	if retryAt := c.stateOf(i).retryAt; retryAt > now {
		c.backOffUntil(env, now, retryAt, backoff.ServerBusy, out)
		return
	}
	if unreached && !c.backedOff {
		c.backOff(env, now, backoff.TiKVRPC, electionWait, out)
		return
	}
	if c.delaysStaleRetry(env, now, s.ID) {
		c.backOff(env, now, backoff.ServerBusy, 0, out)
		return
	}
	c.round.timeout = c.replicaTimeout(i)
	if unreached {
		c.round.timeout = c.unreachableTimeout()
	}
	c.reportTrial(now, s, out)
	c.target, c.failEpoch = i, s.FailEpoch
	c.endpoint = ports.Endpoint{Store: s.ID, Address: s.Address}
	c.header.Via = c.proxyFor(s)
	if c.needsAdmission(env) {
		c.offer(env, out)
		return
	}
	if c.needsTokens(env) {
		c.acquireTokens(env, out)
		return
	}
	c.startCheckTimer(now)
	if c.needsLeaderCheck(now) {
		c.awaitLeaderCheck(env, now, out)
		return
	}
	if c.needsSlot(env) {
		c.claimSlot(env, now, out)
		return
	}
	c.state, c.waitGen = callReady, 0
}

// proxyFor returns the proxy store through which the request goes to a store, or the zero endpoint.
func (c *Call) proxyFor(s *sm.Store) ports.Endpoint {
	if c.spec.NoProxy || c.spec.Stream {
		return ports.Endpoint{}
	}
	return s.Via
}

// choose returns the index of the next peer to try, or -1 if none is left. unreached means that probes do not reach the
// peer's store.
func (c *Call) choose(env *sm.Env, now ports.Instant) (i int, unreached bool) {
	if c.onTiFlash() {
		c.mode = asReplica
		return c.chooseTiFlash(env, now), false
	}
	i, c.mode = c.chooseReplica(env, now)
	if i >= 0 {
		return i, false
	}
	if c.canTryLeader(env) {
		if unserved(c.region, c.leader) && !env.HasSlot(c.region.Peers[c.leader].Store) {
			if i := c.detour(env, now); i >= 0 {
				return i, false
			}
		}
		return c.leader, false
	}
	if i := c.untriedFollower(env, now); i >= 0 {
		return i, false
	}
	lead := c.stateOf(c.leader)
	if lead.suspect {
		return -1, false // no peer names another leader: wait for the busy store and reload the region
	}
	if lead.attempts == 0 && !lead.notLeader && !lead.failed && c.peerStatus(env, c.leader) == reachable {
		return c.leader, false // the leader's store has failed since it was cached, but no other peer is available
	}
	return c.unreachablePeer(env), true
}

// canTryLeader reports whether the presumed leader can be tried right away. It is false if the leader's store has
// failed since the leader was cached. A peer on another store can then tell whether leadership has moved. Unless that
// peer has a long queue, it responds sooner than a store that may be hung.
func (c *Call) canTryLeader(env *sm.Env) bool {
	t := c.stateOf(c.leader)
	if t.attempts >= leaderAttempts || t.spent >= leaderTime || t.notLeader || t.failed || t.suspect {
		return false
	}
	s := env.Stores.Store(c.region.Peers[c.leader].Store)
	switch c.storeStatus(s) {
	case unresolved:
		return true
	case reachable:
		return t.confirmed || c.leader != c.region.Leading || s.FailEpoch == c.region.FailEpoch ||
			slices.ContainsFunc(c.peerStates, func(t peerState) bool { return t.estimatedWait > 0 })
	case suspected, unreachable, removed:
		return false
	}
	return false
}

// detour returns a peer to try before a leader that did not serve the previous call, or -1 for no detour. It skips a
// peer whose store address is unknown, because PD may be unresponsive while the leader is healthy. It also skips a peer
// with a long queue.
func (c *Call) detour(env *sm.Env, now ports.Instant) int {
	if t := c.stateOf(c.leader); t.attempts > 0 || t.confirmed {
		return -1
	}
	i := c.untriedFollower(env, now)
	if i >= 0 && (c.stateOf(i).estimatedWait > 0 || c.peerStatus(env, i) == unresolved) {
		return -1
	}
	return i
}

// untriedFollower returns a peer other than the leader that has not been tried in this round and whose store is not
// known to be unhealthy, or -1. Peers that failed to serve earlier calls, and degraded stores, have lower priority.
// Ties are broken at random, so that not all clients choose the same peer.
func (c *Call) untriedFollower(env *sm.Env, now ports.Instant) int {
	best, unknown := -1, -1
	seen, last := uint64(0), true
	for i := range c.region.Peers {
		if !c.eligible(i) || i == c.leader || c.stateOf(i).attempts > 0 || c.isDown(i) {
			continue
		}
		s := env.Stores.Store(c.region.Peers[i].Store)
		switch c.storeStatus(s) {
		case unresolved:
			if unknown < 0 {
				unknown = i
			}
		case reachable:
			switch worse := unserved(c.region, i) || isDegraded(s, now); {
			case worse && !last:
				continue
			case !worse && last:
				seen, last = 0, false
			}
			seen++
			if seen == 1 || env.Rand.Below(seen) == 0 {
				best = i
			}
		case suspected, unreachable, removed:
		}
	}
	if best < 0 {
		return unknown
	}
	return best
}

// isDegraded reports whether a store is slow, busy, or reachable only through a proxy.
func isDegraded(s *sm.Store, now ports.Instant) bool {
	return s != nil && (s.SlowUntil > now || s.BusyUntil > now || isForwarded(s))
}

// unreachablePeer returns a peer on a store that is not known to be healthy, or -1 if none is worth trying. While other
// peers respond, they are electing a leader, and a request to an unreachable store would only be lost. Probes can be
// wrong, however, so a read occasionally tries such a store anyway.
func (c *Call) unreachablePeer(env *sm.Env) int {
	if c.round.answered && (c.spec.Verb.Proposes() || c.round.count%unreachableRounds != unreachableRounds-1) {
		return -1
	}
	best, rank := -1, removed
	for i := range c.region.Peers {
		if !c.eligible(i) || c.stateOf(i).attempts > 0 {
			continue
		}
		if s := c.peerStatus(env, i); s < rank {
			best, rank = i, s
		}
	}
	return best
}

// unreachableTimeout returns the timeout of an attempt at a store that probes do not reach. It starts short, because
// the store may be hung. While no peer responds, the timeout doubles each round, so that requests eventually get
// through to a store that is merely slow.
func (c *Call) unreachableTimeout() time.Duration {
	if c.round.answered {
		return electionWait
	}
	return electionWait << min(c.round.count, 6)
}

// eligible reports whether peer i may be tried in this round.
func (c *Call) eligible(i int) bool {
	p, t := &c.region.Peers[i], c.stateOf(i)
	return canLead(p) && (!p.Witness || i == c.leader) && !t.notLeader && !t.failed
}

func (c *Call) isDown(i int) bool { return slices.Contains(c.region.Down, c.region.Peers[i].ID) }

// resolve looks up peer i's store in the store cache.
func (c *Call) resolve(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	c.target = i
	c.state = callResolving
	tok := c.token(env)
	out.Ask(tok, &ports.Ask{
		Kind: ports.AskStore, Store: c.region.Peers[i].Store, Waiter: ports.Waiter{Tok: tok},
		Deadline: min(c.spec.Deadline, now.Add(env.Knobs.PDTimeout)),
	})
}

func (c *Call) onResolving(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind != ports.EventTell {
		return
	}
	if c.verifyingAddress {
		c.onAddressVerified(env, ev.Now, ev.Cause, out)
		return
	}
	switch ev.Cause.Kind {
	case ports.CauseNone:
		c.lookups++
		if c.lookups < maxLookups {
			break
		}
		c.lookups = 0
		c.editState(c.target).failed = true
	case ports.CauseClosed, ports.CauseRejected, ports.CauseMalformed, ports.CauseUnimplemented,
		ports.CauseOtherCluster:
		c.failPermanently(ev.Cause)
		return
	case ports.CauseTimeout, ports.CauseConnection, ports.CauseNotFound, ports.CauseHung:
		c.recordLookupFailure(ev.Cause)
		c.editState(c.target).failed = true
	}
	c.route(env, ev.Now, out)
}

// endRound backs off, unless a backoff has just ended, and starts the next round. A backoff that the presumed leader
// demands takes precedence over those of other peers.
func (c *Call) endRound(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if c.onTiFlash() {
		c.endTiFlashRound(env, now, out)
		return
	}
	if c.allRejected() {
		c.rejectedRounds++
		if c.rejectedRounds == maxRejectedRounds {
			c.failPermanently(c.cause)
			return
		}
	}
	retryAt := c.stateOf(c.leader).retryAt
	if retryAt <= now {
		for i := range c.peerStates {
			retryAt = max(retryAt, c.peerStates[i].retryAt)
		}
	}
	answered := c.round.answered
	if len(c.peerStates) > 0 || !c.backedOff {
		c.reportUnservedFollowers(out)
		c.reportUnserved(c.leader, out)
	}
	if c.region == c.localEntry && c.lookups == 0 {
		c.localEntry = nil // the local entry did not work: use the cached entry, or look the region up again
	}
	c.nextRound()
	switch {
	case retryAt > now:
		c.backOffUntil(env, now, retryAt, backoff.ServerBusy, out)
	case c.backedOff:
		c.backedOff = false // one backoff counts for only one round
		c.route(env, now, out)
	case answered:
		c.backOff(env, now, backoff.RegionScheduling, 0, out)
	default:
		c.backOff(env, now, backoff.TiKVRPC, electionWait, out)
	}
}

// nextRound resets the per-round state. The new round uses the same region entry, unless the reload triggered by the
// last round's reports has produced a newer one.
func (c *Call) nextRound() {
	c.peerStates = c.peerStates[:0]
	c.round = round{
		count: c.round.count + 1, busyCount: c.round.busyCount, busyPeer: c.round.busyPeer,
		limitReached: c.round.limitReached, unlimited: c.round.limitReached,
	}
}
