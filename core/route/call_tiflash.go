package route

import (
	"slices"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A plan with [ports.Replicas].TiFlash goes only to the learners on TiFlash stores:
//
//	the best replica ──failure──▶ the next ──none left──▶ reload the region, back off, next round
//
// It never falls back to TiKV, whose stores the application wants to spare. Its failures say nothing about the leader.

// onTiFlash reports whether only TiFlash's replicas may serve the call.
func (c *Call) onTiFlash() bool {
	r := c.spec.Attributes.Replicas
	return r != nil && r.TiFlash && c.runsPlan()
}

// mayBeTiFlash reports whether a peer is on a TiFlash store, or is a learner on a store that is not resolved yet.
func mayBeTiFlash(env *sm.Env, p ports.Peer) bool {
	s := env.Stores.Store(p.Store)
	return p.Role == ports.RoleLearner && (s == nil || s.Engine() != ports.EngineTiKV)
}

// chooseTiFlash returns the next TiFlash peer to try, or -1 if none is left in this round. Ties are broken at random.
func (c *Call) chooseTiFlash(env *sm.Env, now ports.Instant) int {
	const unknown, remote, behind = 1, 2, 4
	best, bestRank, ties := -1, 0, uint64(0)
	for i, p := range c.region.Peers {
		s, t := env.Stores.Store(p.Store), c.stateOf(i)
		if !mayBeTiFlash(env, p) || t.triedAsReplica || t.failed || statusOf(s) > reachable {
			continue
		}
		rank := 0
		if s == nil {
			rank = unknown
		} else if !hasLabels(s, c.spec.Attributes.Replicas.Labels) {
			rank = remote
		}
		if c.isDown(i) || p.Pending || silent(c.region, i, now) || isDegraded(s, now) {
			rank += behind
		}
		if best < 0 || rank < bestRank {
			bestRank, ties = rank, 0
		}
		if rank == bestRank {
			if ties++; ties == 1 || env.Rand.Below(ties) == 0 {
				best = i
			}
		}
	}
	return best
}

// endTiFlashRound starts the next round after a backoff. It fails the call if the region has no TiFlash peer even after
// PD was asked for a newer version.
func (c *Call) endTiFlashRound(env *sm.Env, now ports.Instant, out *sm.Effects) {
	none := !slices.ContainsFunc(c.region.Peers, func(p ports.Peer) bool { return mayBeTiFlash(env, p) })
	first, retryAt := c.round.count == 0, now
	for i := range c.peerStates {
		retryAt = max(retryAt, c.peerStates[i].retryAt)
	}
	if c.allRejected() {
		c.rejectedRounds++
	}
	c.nextRound()
	c.localEntry = nil
	switch {
	case none && first:
		c.staleVersion = c.region.RegionVersion
		c.route(env, now, out)
	case none:
		c.failPermanently(ports.Cause{Text: "the region has no TiFlash replica"})
	case c.rejectedRounds == maxRejectedRounds:
		c.failPermanently(c.cause)
	default:
		// A fact without a peer only triggers the reload.
		reportFact(ports.Fact{Kind: ports.FactUnserved, Region: c.region.RegionVersion, Key: c.region.Range.Start}, out)
		at := max(retryAt, now.Add(c.backoff.Next(backoff.TiKVRPC, &env.Rand, 0)))
		c.backOffUntil(env, now, at, backoff.TiKVRPC, out)
	}
}
