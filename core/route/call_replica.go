package route

import (
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A read with a replica policy starts each round with the replicas that the policy selects. If none of them serves it,
// the read goes to the leader like any other call:
//
//	the best replica ───timeout, busy, behind───▶ the next ──none left──▶ leader
//	        │                                        │
//	        └──rejected, locked──────────────────────┴──▶ leader ──busy──▶ the other replicas
//
// After a replica has rejected the read or returned a lock, the call prefers the leader, because the change that the
// read is waiting for happens there first.

// accessMode is the kind of request that a peer gets.
type accessMode uint8

const (
	// asLeader is an ordinary request. Only the leader serves it; other peers return NotLeader.
	asLeader accessMode = iota
	// asReplica is a replica read. The peer gets a read index from the leader and serves the request once it has applied
	// that index.
	asReplica
	// asStale is a stale read. The peer serves the request from the data that it has already applied.
	asStale
)

// replicaTime is the timeout of a read attempt that another peer could also serve. It is short so that the read moves
// on soon. It is doubled for long-running commands, and again with each round, so that a read eventually succeeds on a
// cluster that is slow everywhere.
const replicaTime = time.Second

// replicas returns the request's replica policy, or nil if only the leader may serve it.
func (c *Call) replicas() *ports.Replicas {
	r := c.spec.Attributes.Replicas
	if r == nil || !r.Stale && r.Policy == ports.ReplicaLeader || !c.spec.Verb.ReadsSnapshot() {
		return nil
	}
	return r
}

// chooseReplica returns the next peer to try for a replica read, and the access mode. It returns -1 if the ordinary
// leader selection applies. It also sets hasAlternatives.
func (c *Call) chooseReplica(env *sm.Env, now ports.Instant) (int, accessMode) {
	c.hasAlternatives = false
	r := c.replicas()
	if r == nil {
		return -1, asLeader
	}
	mode := asReplica
	if r.Stale && !c.leaderFirst {
		mode = asStale
	}
	if mode == asReplica && c.staysAtLeader(env, now) {
		return -1, asLeader
	}
	best, bestRank, ties := -1, 0, uint64(0)
	for i := range c.region.Peers {
		rank := c.rank(env, now, r, i)
		if rank < 0 {
			continue
		}
		c.hasAlternatives = c.hasAlternatives || best >= 0
		if best >= 0 && rank > bestRank {
			continue
		}
		if best < 0 || rank < bestRank {
			ties = 0
		}
		if ties++; ties == 1 || env.Rand.Below(ties) == 0 {
			best, bestRank = i, rank
		}
	}
	if best < 0 || best == c.leader {
		// The leader never gets a stale read. It would serve the read even before the timestamp is safe, and would not update
		// max_ts. So a later commit could get a smaller commit_ts (tikv: store/worker/read.rs, src/storage/mod.rs:
		// update_max_ts).
		return -1, asLeader
	}
	if mode == asStale && !hasLabels(env.Stores.Store(c.region.Peers[best].Store), r.StaleOn) {
		mode = asReplica
	}
	return best, mode
}

// markReplicaAttempt describes the request that was just sent to observers.
func (c *Call) markReplicaAttempt(r *ports.Replicas, out *sm.Effects) {
	a := ports.ReplicaAttempt{Stale: r.Stale, First: c.attempts == 1}
	switch {
	case c.mode != asLeader:
		c.leftLeader = true
	case !c.fellBack && (c.leftLeader || !policySelects(r.Policy, &c.region.Peers[c.leader], true)):
		c.fellBack = true
		a.Fallback = true
	}
	out.MarkReplica(a)
}

// hasFallbackPeer reports whether another peer can serve the read if the target does not.
func (c *Call) hasFallbackPeer() bool { return c.mode != asLeader || c.hasAlternatives }

// replicaTimeout returns the timeout of a read attempt at peer i, or 0 if only the leader can serve the request.
func (c *Call) replicaTimeout(i int) time.Duration {
	if !c.hasFallbackPeer() || c.onTiFlash() { // an analytic plan can take long on any replica
		return 0
	}
	if limit := c.attemptLimit(i); limit > 0 {
		return limit
	}
	limit := replicaTime << min(c.round.count, 6)
	if c.spec.Verb.Long() {
		limit *= 2
	}
	if c.runsPlan() {
		limit *= planReplicaFactor
	}
	return limit + max(c.stateOf(i).estimatedWait, min(c.spec.Attributes.Replicas.BusyThreshold, maxEstimatedWait))
}

// Penalties that add up to a peer's rank, in increasing order of weight. Health outweighs locality.
const (
	rankFollower = 1 << iota
	rankRemote
	// rankDegraded counts once or, for a read with a busy threshold, once per millisecond of expected delay.
	rankDegraded
)

// rank returns how suitable peer i is for a read, where 0 is best. It returns -1 if the peer must be skipped in this
// round.
func (c *Call) rank(env *sm.Env, now ports.Instant, r *ports.Replicas, i int) int {
	p, t := &c.region.Peers[i], c.stateOf(i)
	s := env.Stores.Store(p.Store)
	status, leads := c.storeStatus(s), i == c.leader
	selected := c.leaderFirst || policySelects(r.Policy, p, leads)
	switch {
	case t.triedAsReplica || t.failed || t.retryAt > now || !holdsRows(p, s) || c.isDown(i) ||
		status != reachable && status != unresolved,
		leads && (t.attempts > 0 || !c.canTryLeader(env)),
		excludes(r, p),
		!selected && !(leads && r.BusyThreshold > 0):
		return -1
	}
	rank := 0
	switch slow := c.avoidedLatency(env, now, s); {
	case r.BusyThreshold > 0 && slow > r.BusyThreshold:
		rank = rankDegraded * int(max(slow, c.expectedDelay(s, now, i, selected)).Milliseconds())
	case r.BusyThreshold > 0:
		rank = rankDegraded * int(c.expectedDelay(s, now, i, selected).Milliseconds())
	case slow > 0 || isDegraded(s, now) || silent(c.region, i, now):
		rank |= rankDegraded
	}
	if !hasLabels(s, r.Labels) && !(leads && c.leaderFirst) {
		rank |= rankRemote
	}
	// Prefer the leader, which needs no read index from another store.
	if !leads && (c.leaderFirst || r.Policy == ports.ReplicaPreferLeader || len(r.Labels) > 0) {
		rank |= rankFollower
	}
	return rank
}

// holdsRows reports whether a peer can serve key reads: it is neither a witness nor on TiFlash.
func holdsRows(p *ports.Peer, s *sm.Store) bool {
	return !p.Witness && (s == nil || !slices.ContainsFunc(s.Labels, Columnar))
}

// excludes reports whether a read must not use the peer, even if no other replica is left.
func excludes(r *ports.Replicas, p *ports.Peer) bool {
	return r.VotersOnly && p.Role == ports.RoleLearner
}

// policySelects reports whether a replica policy includes the peer.
func policySelects(policy ports.ReplicaPolicy, p *ports.Peer, leads bool) bool {
	switch policy {
	case ports.ReplicaLeader:
		return leads
	case ports.ReplicaFollower:
		return !leads
	case ports.ReplicaLearner:
		return p.Role == ports.RoleLearner
	case ports.ReplicaMixed, ports.ReplicaPreferLeader, ports.ReplicaClosest:
	}
	return true
}

// hasLabels reports whether a store has all of the labels.
func hasLabels(s *sm.Store, labels []ports.Label) bool {
	for _, l := range labels {
		if s == nil || !slices.Contains(s.Labels, l) {
			return false
		}
	}
	return true
}

// preferLeader makes a replica read prefer the leader from now on. The other replicas may be tried once more if the
// leader is busy.
func (c *Call) preferLeader() {
	if c.replicas() == nil || c.leaderFirst {
		return
	}
	c.leaderFirst = true
	for i := range c.peerStates {
		c.peerStates[i].triedAsReplica = false
	}
}

// presumedLeaderStore returns the store that is assumed to hold the leaders of the regions that the target reports.
func (c *Call) presumedLeaderStore() ports.StoreID {
	if c.mode == asLeader {
		return c.endpoint.Store
	}
	return c.region.Peers[c.leader].Store
}

// storeIsBehind reports whether an EpochNotMatch error shows the region at a version that is not newer than the version
// that the call uses.
func (c *Call) storeIsBehind(f *ports.RegionFault) bool {
	failed := c.region.RegionVersion
	return slices.ContainsFunc(f.Regions, func(r ports.Region) bool {
		return r.ID == failed.ID && !r.Epoch.Newer(failed.Epoch)
	})
}

// A store rejects a read with a busy threshold if the read would queue for longer than the threshold. The error carries
// the store's estimated wait, and replicas are tried in the order of their estimates. If a peer that rejected the read
// is still the best, it is retried immediately without the threshold. So each peer rejects the read at most once per
// round, and there is no backoff.

// exceedsThreshold is part of TiKV's error text for an exceeded busy threshold (tikv: src/read_pool.rs,
// check_busy_threshold).
const exceedsThreshold = "exceeds threshold"

// maxEstimatedWait caps a store's estimated wait, so that the store is tried again after this time at the latest.
const maxEstimatedWait = time.Minute

// busyThreshold returns the busy threshold of the next attempt, 0 if it has none.
func (c *Call) busyThreshold() time.Duration {
	if r := c.replicas(); r != nil && c.hasAlternatives && c.stateOf(c.target).estimatedWait == 0 {
		return r.BusyThreshold
	}
	return 0
}

// expectedDelay returns how long a read is expected to wait at peer i. A wait within the busy threshold counts as 0.
// Estimates from other calls decrease as time passes. A silent peer or slow store counts as at least one attempt
// timeout. A peer behind a proxy, and a leader that the policy does not select, rank just after peers without delay.
func (c *Call) expectedDelay(s *sm.Store, now ports.Instant, i int, selected bool) time.Duration {
	wait := c.stateOf(i).estimatedWait
	if wait == 0 && s != nil && s.BusyUntil.Sub(now) > c.spec.Attributes.Replicas.BusyThreshold {
		wait = min(s.BusyUntil.Sub(now), maxEstimatedWait)
	}
	switch {
	case silent(c.region, i, now) || s != nil && s.SlowUntil > now:
		return max(wait, replicaTime)
	case !selected || s != nil && isForwarded(s):
		return max(wait, time.Millisecond)
	}
	return wait
}

// overThreshold reports whether a region error rejects a read for exceeding its busy threshold.
func overThreshold(f *ports.RegionFault) bool {
	return f.Kind == ports.FaultServerIsBusy && f.Wait > 0 && strings.Contains(f.Text, exceedsThreshold)
}

// onOverThreshold records the store's estimated wait. The attempt does not count against the peer, which never saw the
// request.
func (c *Call) onOverThreshold(env *sm.Env, now ports.Instant, f *ports.RegionFault, out *sm.Effects) {
	wait := min(f.Wait, maxEstimatedWait)
	c.record(f.Kind, ports.Cause{Text: f.Text})
	c.editState(c.target).estimatedWait = wait
	reportFact(ports.Fact{Kind: ports.FactStoreBusy, Store: c.endpoint.Store, Wait: wait}, out)
	if c.header.BusyThreshold == 0 {
		// TiKV applies the threshold of the first get in a batch to all gets in it (src/storage/mod.rs: batch_get_command).
		c.backOff(env, now, backoff.StaleCommand, 0, out)
		return
	}
	c.route(env, now, out)
}

// onReplicaError handles a region error of a replica read or stale read. It returns false for errors that are handled
// as for the leader.
func (c *Call) onReplicaError(env *sm.Env, now ports.Instant, f *ports.RegionFault, out *sm.Effects) bool {
	if c.stateOf(c.target).estimatedWait > 0 {
		c.reportSilent(c.target, 0, out) // the read waited in the store's queue and still failed
	}
	switch f.Kind {
	case ports.FaultDataIsNotReady:
		c.preferLeader()
	case ports.FaultFlashbackInProgress:
		c.preferLeader()
		c.editState(c.target).triedAsReplica = true
	case ports.FaultRegionNotFound, ports.FaultMismatchPeerID, ports.FaultKeyNotInRegion, ports.FaultIsWitness:
		c.preferLeader()
		c.editState(c.target).triedAsReplica = true
		reportFact(ports.Fact{
			Kind: ports.FactRegionGone, Region: c.region.RegionVersion, Key: c.region.Range.Start,
			Peer: c.region.Peers[c.target],
		}, out)
	case ports.FaultEpochNotMatch:
		if !c.storeIsBehind(f) {
			return false
		}
	case ports.FaultServerIsBusy:
		if !f.Deadline {
			return false
		}
	case ports.FaultNotLeader, ports.FaultDiskFull, ports.FaultRecoveryInProgress:
		c.reportSilent(c.target, 0, out)
	case ports.FaultReadIndexNotReady, ports.FaultProposalInMergingMode, ports.FaultRegionNotInitialized,
		ports.FaultStaleCommand:
	case ports.FaultOther:
		if action, _ := actionFor(f); action == actFail {
			return false
		}
	case ports.FaultNone, ports.FaultStoreNotMatch, ports.FaultRaftEntryTooLarge, ports.FaultMaxTimestampNotSynced,
		ports.FaultFlashbackNotPrepared, ports.FaultBucketVersionNotMatch, ports.FaultUndeterminedResult,
		ports.FaultIncompatibleRequest:
		return false
	}
	c.route(env, now, out)
	return true
}
