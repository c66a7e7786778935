package route

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Reads whose attributes name replicas begin each round with these. What they do not serve, the leader is asked for,
// as by any other call:
//
//	the best replica ──no answer, busy, behind──▶ the next ──none left──▶ leader
//	        │                                        │
//	        └──refused, locked───────────────────────┴──▶ leader ──busy──▶ the other replicas
//
// A call that was refused, or has met a lock, asks the leader first from then on: what it waits for happens there.

// way is how a peer is asked.
type way uint8

const (
	// asLeader: only the leader serves the request. Another peer names it.
	asLeader way = iota
	// asReplica: the peer asks the leader how far it has to apply, and serves the request then.
	asReplica
	// asStale: the peer serves the request from what it has applied.
	asStale
)

// replicaTime bounds an attempt at a read that another peer can serve as well: it goes on there soon. Requests that may
// take long have twice the time, and each round doubles it, so that a cluster that is slow everywhere serves at last.
const replicaTime = time.Second

// replicas returns which replicas may serve the request, nil if only the leader may.
func (c *Call) replicas() *ports.Replicas {
	r := c.spec.Attributes.Replicas
	if r == nil || !r.Stale && r.Policy == ports.ReplicaLeader || !c.spec.Verb.ReadsSnapshot() {
		return nil
	}
	return r
}

// replica returns the peer that is to serve a read next, and how it is asked; -1 if that is the leader's turn, by the
// rules for all calls. It notes whether there are several to choose from.
func (c *Call) replica(env *sm.Env, now ports.Instant) (int, way) {
	c.spare = false
	r := c.replicas()
	if r == nil {
		return -1, asLeader
	}
	how := asReplica
	if r.Stale && !c.leaderFirst {
		how = asStale
	}
	best, least, equal := -1, 0, uint64(0)
	for i := range c.region.Peers {
		rank := c.rank(env, now, r, i)
		if rank < 0 {
			continue
		}
		c.spare = c.spare || best >= 0
		if best >= 0 && rank > least {
			continue
		}
		if best < 0 || rank < least {
			equal = 0
		}
		if equal++; equal == 1 || env.Rand.Below(equal) == 0 {
			best, least = i, rank
		}
	}
	if best < 0 || best == c.leading {
		// A stale read is no better there. A leader serves it before the timestamp is safe, and then keeps no commit from
		// going below it (tikv: store/worker/read.rs, src/storage/mod.rs: update_max_ts).
		return -1, asLeader
	}
	if how == asStale && !near(env.Stores.Store(c.region.Peers[best].Store), r.StaleOn) {
		how = asReplica
	}
	return best, how
}

// replaceable reports whether another peer can serve the read if the target does not.
func (c *Call) replaceable() bool { return c.way != asLeader || c.spare }

// replicaLimit is how long an attempt at a peer may take, 0 if only the leader can serve the request.
func (c *Call) replicaLimit(i int) time.Duration {
	if !c.replaceable() {
		return 0
	}
	limit := replicaTime << min(c.round.count, 6)
	if c.spec.Verb.Long() {
		limit *= 2
	}
	return limit + max(c.at(i).queued, min(c.spec.Attributes.Replicas.BusyThreshold, maxQueued))
}

// The parts of a rank, the most important last. A store that is not well serves no region well, wherever it is.
const (
	rankOther = 1 << iota
	rankFar
	// rankIll counts once, or, for a read with a busy threshold, once for each millisecond of its expected delay.
	rankIll
)

// rank returns how suitable a peer is for a read, 0 being best, and -1 if it is not to be asked in this round.
func (c *Call) rank(env *sm.Env, now ports.Instant, r *ports.Replicas, i int) int {
	p, t := &c.region.Peers[i], c.at(i)
	s := env.Stores.Store(p.Store)
	at, leads := standingOf(s), i == c.leading
	named := c.leaderFirst || names(r.Policy, p, leads)
	switch {
	case t.read || t.failed || t.retryAt > now || !holdsRows(p, s) || c.isDown(i) || at != reachable && at != unresolved,
		leads && (t.attempts > 0 || !c.leads(env)),
		!named && !(leads && r.BusyThreshold > 0):
		return -1
	}
	rank := 0
	switch {
	case r.BusyThreshold > 0:
		rank = rankIll * int(c.delay(s, now, i, named).Milliseconds())
	case hindered(s, now) || silent(c.region, i, now):
		rank |= rankIll
	}
	if !near(s, r.Labels) && !(leads && c.leaderFirst) {
		rank |= rankFar
	}
	// The leader needs no question to another store.
	if !leads && (c.leaderFirst || r.Policy == ports.ReplicaPreferLeader || len(r.Labels) > 0) {
		rank |= rankOther
	}
	return rank
}

// holdsRows reports whether a peer has the data that reads need.
func holdsRows(p *ports.Peer, s *sm.Store) bool {
	return !p.Witness && (s == nil || !slices.ContainsFunc(s.Labels, Columnar))
}

// names reports whether a peer is one of the replicas of a policy.
func names(policy ports.ReplicaPolicy, p *ports.Peer, leads bool) bool {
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

// near reports whether a store has all labels.
func near(s *sm.Store, labels []ports.Label) bool {
	for _, l := range labels {
		if s == nil || !slices.Contains(s.Labels, l) {
			return false
		}
	}
	return true
}

// onReplicaFault handles the region error of a peer that was not asked as the leader. It returns false for those that
// mean the same from every replica.
func (c *Call) onReplicaFault(env *sm.Env, now ports.Instant, f *ports.RegionFault, out *sm.Effects) bool {
	if c.at(c.target).queued > 0 {
		c.learnSilent(c.target, 0, out) // the read has waited there in vain
	}
	switch f.Kind {
	case ports.FaultDataIsNotReady:
		c.askLeaderFirst()
	case ports.FaultFlashbackInProgress:
		c.askLeaderFirst()
		c.try(c.target).read = true
	case ports.FaultRegionNotFound, ports.FaultMismatchPeerID, ports.FaultKeyNotInRegion, ports.FaultIsWitness:
		c.askLeaderFirst()
		c.try(c.target).read = true
		learn(ports.Fact{
			Kind: ports.FactRegionGone, Region: c.region.RegionVersion, Key: c.region.Range.Start,
			Peer: c.region.Peers[c.target],
		}, out)
	case ports.FaultEpochNotMatch:
		if !c.outdated(f) {
			return false
		}
	case ports.FaultServerIsBusy:
		if !f.Deadline {
			return false
		}
	case ports.FaultNotLeader, ports.FaultDiskFull, ports.FaultRecoveryInProgress:
		c.learnSilent(c.target, 0, out)
	case ports.FaultReadIndexNotReady, ports.FaultProposalInMergingMode, ports.FaultRegionNotInitialized,
		ports.FaultStaleCommand:
	case ports.FaultOther:
		if what, _ := remedyFor(f); what == reject {
			return false
		}
	case ports.FaultNone, ports.FaultStoreNotMatch, ports.FaultRaftEntryTooLarge, ports.FaultMaxTimestampNotSynced,
		ports.FaultFlashbackNotPrepared, ports.FaultBucketVersionNotMatch, ports.FaultUndeterminedResult:
		return false
	}
	c.route(env, now, out)
	return true
}

// askLeaderFirst ends the preference for other replicas. They may be asked once more, if the leader is busy.
func (c *Call) askLeaderFirst() {
	if c.replicas() == nil || c.leaderFirst {
		return
	}
	c.leaderFirst = true
	for i := range c.tries {
		c.tries[i].read = false
	}
}

// ledFrom returns the store whose peers are taken for the leaders of the regions that the target reports.
func (c *Call) ledFrom() ports.StoreID {
	if c.way == asLeader {
		return c.to.Store
	}
	return c.region.Peers[c.leading].Store
}

// outdated reports whether a store that does not have the region at the call's version is behind it.
func (c *Call) outdated(f *ports.RegionFault) bool {
	failed := c.region.RegionVersion
	return slices.ContainsFunc(f.Regions, func(r ports.Region) bool {
		return r.ID == failed.ID && !r.Epoch.Newer(failed.Epoch)
	})
}
