package route

import (
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// remedy is what a region error asks for.
type remedy uint8

const (
	// retry: the same region, after a pause.
	retry remedy = iota
	// reload: PD is asked about the region, which is tried again after a pause, at another
	// peer if PD has nothing new.
	reload
	// reject: no retry mends it.
	reject
	// follow: the peer that the answer names is asked.
	follow
	// askLeader: the presumed leader is asked, if it was not.
	askLeader
	// adopt: the regions in the answer take the place of the one that was asked.
	adopt
	// yield: the store is left alone for a while.
	yield
	// relocate: another store answers at the address.
	relocate
)

// remedyFor is the table of region errors. The pause belongs to retry and reload.
func remedyFor(f *ports.RegionFault) (remedy, backoff.Kind) {
	switch f.Kind {
	case ports.FaultNotLeader:
		return follow, 0
	case ports.FaultRegionNotFound:
		return askLeader, 0
	case ports.FaultEpochNotMatch:
		return adopt, 0
	case ports.FaultServerIsBusy:
		if f.Deadline {
			// The request's own time was too short; the store demands nothing.
			return retry, backoff.StaleCommand
		}
		return yield, 0
	case ports.FaultStoreNotMatch:
		return relocate, 0
	case ports.FaultOther:
		if strings.Contains(f.Text, invalidMaxTS) {
			return reject, 0
		}
		return retry, backoff.StaleCommand
	case ports.FaultStaleCommand, ports.FaultUndeterminedResult, ports.FaultNone:
		return retry, backoff.StaleCommand
	case ports.FaultMaxTimestampNotSynced:
		return retry, backoff.MaxTSNotSynced
	case ports.FaultReadIndexNotReady, ports.FaultProposalInMergingMode, ports.FaultDataIsNotReady:
		return retry, backoff.RegionScheduling
	case ports.FaultRegionNotInitialized:
		return retry, backoff.RegionNotInitialized
	case ports.FaultDiskFull:
		return retry, backoff.DiskFull
	case ports.FaultBucketVersionNotMatch:
		return retry, backoff.RegionMiss
	case ports.FaultRecoveryInProgress:
		return reload, backoff.RecoveryInProgress
	case ports.FaultIsWitness:
		return reload, backoff.IsWitness
	case ports.FaultKeyNotInRegion, ports.FaultMismatchPeerID:
		return reload, backoff.RegionMiss
	case ports.FaultRaftEntryTooLarge, ports.FaultFlashbackInProgress, ports.FaultFlashbackNotPrepared:
		return reject, 0
	}
	return retry, backoff.StaleCommand
}

// invalidMaxTS is TiKV's text, without a variant of its own, for a read timestamp
// beyond what the oracle can have given out (tikv: components/concurrency_manager).
const invalidMaxTS = "invalid max_ts update"

// onFault handles a region error.
func (c *Call) onFault(env *sm.Env, now ports.Instant, f *ports.RegionFault, out *sm.Effects) {
	if overThreshold(f) && !c.spec.Verb.Proposes() {
		c.onOverThreshold(env, now, f, out)
		return
	}
	c.ended(now, f.Kind, ports.Cause{Text: f.Text})
	c.maybe = c.maybe || f.MayBeApplied()
	if c.spec.Verb.Command().Several {
		c.maybe = true
	}
	c.round.answered = c.round.answered || f.Kind != ports.FaultStoreNotMatch
	if f.Kind == ports.FaultReadIndexNotReady && f.Deadline {
		c.onSnapshotTimeout(env, now, out)
		return
	}
	if c.way != asLeader && c.onReplicaFault(env, now, f, out) {
		return
	}
	switch what, pause := remedyFor(f); what {
	case retry:
		c.pause(env, now, pause, 0, out)
	case reload:
		c.reload(env, now, pause, out)
	case reject:
		c.fail(sm.FailRejected)
	case follow:
		c.onNotLeader(env, now, f.Leader, out)
	case askLeader:
		c.onRegionNotFound(env, now, out)
	case adopt:
		c.onEpochNotMatch(env, now, f, out)
	case yield:
		c.onBusy(env, now, f, out)
	case relocate:
		c.onStoreNotMatch(env, now, out)
	}
}

// onSnapshotTimeout handles a peer that has waited for its leader, its quorum or its log until the attempt's time was
// over. The answer races with the attempt's own timeout and has the same remedy, another peer. Unlike the timeout, it
// proves that the store is up.
func (c *Call) onSnapshotTimeout(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.try(c.target).failed = true
	if now.Sub(c.sentAt) >= promptTime && c.overdue(now) {
		if c.replaceable() {
			c.learnSilent(c.target, 0, out)
		}
		c.learnStalled(out)
	}
	c.route(env, now, out)
}

// record keeps an attempt that was not served for the error of the call.
func (c *Call) record(fault ports.FaultKind, cause ports.Cause) {
	c.fault, c.cause = fault, cause
	c.history.Add(sm.Attempt{Store: c.to.Store, Fault: fault, Cause: cause.Kind})
}

// ended records an attempt that was not served, and counts it against its peer.
func (c *Call) ended(now ports.Instant, fault ports.FaultKind, cause ports.Cause) {
	c.record(fault, cause)
	t := c.try(c.target)
	if c.way != asLeader {
		t.read = true
		return
	}
	t.attempts++
	t.spent += now.Sub(c.sentAt)
}

// onNotLeader goes to the peer that the answer names, if that is plausible; at once, unless that peer has failed to
// serve the call before.
func (c *Call) onNotLeader(env *sm.Env, now ports.Instant, hint ports.Peer, out *sm.Effects) {
	c.try(c.target).notLeader = true
	i := peerIndex(c.region.Peers, hint.ID)
	switch {
	case hint.ID != 0 && i < 0:
		c.onNewPeer(env, now, hint, out)
	case i < 0 || i == c.target || !c.plausible(env, i):
		ceiling := time.Duration(0)
		if c.hasUntried(env) {
			ceiling = betweenPeers
		}
		c.pause(env, now, backoff.RegionScheduling, ceiling, out)
	default:
		t := c.try(i)
		// The named peer has denied before that it leads, or has not answered: either it was elected since, or the
		// peers that name it are wrong.
		again := t.notLeader || t.failed
		if t.attempts >= leaderAttempts || t.spent >= leaderTime {
			if again {
				c.pause(env, now, backoff.RegionScheduling, 0, out)
				return
			}
			t.attempts, t.spent = leaderAttempts-1, 0
		}
		t.notLeader, t.failed, t.suspect, t.confirmed = false, false, false, true
		c.leading = i
		c.learnLeader(i, out)
		if again {
			c.pause(env, now, backoff.RegionScheduling, 0, out)
			return
		}
		c.route(env, now, out)
	}
}

// betweenPeers is how long a call pauses at most after a peer that knows no leader while there is another one to ask,
// however long it has looked for the leader: that may have been elected, or its store may be back, since the last
// pause.
const betweenPeers = 10 * time.Millisecond

// hasUntried reports whether a peer on a store that serves has not been asked in this round.
func (c *Call) hasUntried(env *sm.Env) bool {
	for i := range c.region.Peers {
		if c.eligible(i) && c.at(i).attempts == 0 && !c.isDown(i) &&
			standingOf(env.Stores.Store(c.region.Peers[i].Store)) == reachable {
			return true
		}
	}
	return false
}

// onNewPeer asks a leader that PD has not reported yet. The version of the region that the client has serves for
// that: a change of peers leaves the part of it that stores compare (tikv: components/raftstore store/util.rs,
// check_region_epoch). Its store must be known, and one such peer is followed at a time, so that answers that
// contradict each other do not make a call spin.
func (c *Call) onNewPeer(env *sm.Env, now ports.Instant, leader ports.Peer, out *sm.Effects) {
	known := standingOf(env.Stores.Store(leader.Store)) == reachable
	if !known || !canLead(&leader) || c.region == c.learnt {
		c.reload(env, now, backoff.RegionMiss, out)
		return
	}
	learn(ports.Fact{
		Kind: ports.FactRegionGone, Region: c.region.RegionVersion, Key: c.region.Range.Start,
		Peer: c.region.Peers[c.target],
	}, out)
	r := *c.region
	r.Peers = append(slices.Clone(r.Peers), leader)
	r.Leading, r.FailEpoch, r.Doubt = len(r.Peers)-1, storeEpoch(env, leader.Store), nil
	c.learnt = &r
	c.route(env, now, out)
}

// plausible reports whether a peer can lead as far as is known here: its store
// is well. Followers go on naming a lost leader until they elect another.
func (c *Call) plausible(env *sm.Env, i int) bool {
	if !canLead(&c.region.Peers[i]) {
		return false
	}
	switch standingOf(env.Stores.Store(c.region.Peers[i].Store)) {
	case unresolved, reachable:
		return true
	case doubtful, unreachable, removed:
		return false
	}
	return false
}

// onRegionNotFound asks the leader if it has not been asked: a peer that was moved
// away, or is not there yet, says nothing about the region.
func (c *Call) onRegionNotFound(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.try(c.target).notLeader = true
	if c.target != c.leading && c.at(c.leading).attempts == 0 {
		c.route(env, now, out)
		return
	}
	c.reload(env, now, backoff.RegionMiss, out)
}

// reload lets the table ask PD about the region, since the target is not the peer that the
// entry says. The next attempt goes to another peer, unless the table has something newer by
// then: PD may be silent, or behind.
func (c *Call) reload(env *sm.Env, now ports.Instant, pause backoff.Kind, out *sm.Effects) {
	c.try(c.target).notLeader = true
	learn(ports.Fact{
		Kind: ports.FactRegionGone, Region: c.region.RegionVersion, Key: c.region.Range.Start,
		Peer: c.region.Peers[c.target],
	}, out)
	c.pause(env, now, pause, 0, out)
}

// onEpochNotMatch takes over the regions that the store reports. A store that is
// behind this client catches up.
func (c *Call) onEpochNotMatch(env *sm.Env, now ports.Instant, f *ports.RegionFault, out *sm.Effects) {
	if c.outdated(f) {
		c.pause(env, now, backoff.RegionMiss, 0, out)
		return
	}
	failed := c.region.RegionVersion
	fact := ports.Fact{Kind: ports.FactEpoch, Region: failed, Key: c.region.Range.Start, Store: c.ledFrom()}
	for i := range f.Regions {
		fact.Regions = append(fact.Regions, cloneRegion(&f.Regions[i]))
	}
	learn(fact, out)
	c.nextRound()
	c.learnt, c.newer = nil, failed
	if c.spec.By == ByRegion {
		c.regroup()
		return
	}
	key := c.encode(env)
	for i := range fact.Regions {
		if c.holds(&fact.Regions[i], key) {
			c.learnt = c.entry(env, now, &fact.Regions[i])
		}
	}
	c.route(env, now, out)
}

// holds reports whether a region is the one that the call looks for.
func (c *Call) holds(r *ports.Region, key []byte) bool {
	if c.fromEnd() {
		return holdsBelow(r.Range, key)
	}
	return r.Range.Contains(key)
}

// entry makes an entry of a region that the target's store reports; nil when no peer of it can lead.
func (c *Call) entry(env *sm.Env, now ports.Instant, r *ports.Region) *sm.Region {
	on, _ := r.PeerOn(c.ledFrom())
	leading := leaderOf(r, on.ID)
	if leading < 0 {
		return nil
	}
	return &sm.Region{
		Region: *r, Leading: leading, FailEpoch: storeEpoch(env, r.Peers[leading].Store),
		Expiry: now.Add(env.Knobs.RegionTTL),
	}
}

// cloneRegion copies a region out of a reply, which is only lent.
func cloneRegion(r *ports.Region) ports.Region {
	c := *r
	c.Range = ports.KeyRange{Start: slices.Clone(r.Range.Start), End: slices.Clone(r.Range.End)}
	c.Peers, c.Down = slices.Clone(r.Peers), slices.Clone(r.Down)
	return c
}

// busyTime is how long a store that is busy comes after others for reads that these can serve. TiKV estimates the time
// only for requests that limit it (tikv: src/read_pool.rs, check_busy_threshold).
const busyTime = 5 * time.Second

// onBusy notes the pause that the store demands. It is made only if the store is
// asked again: another peer may be asked at once.
func (c *Call) onBusy(env *sm.Env, now ports.Instant, f *ports.RegionFault, out *sm.Effects) {
	t := c.try(c.target)
	demanded := f.Backoff
	if demanded <= 0 {
		demanded = c.backoff.Next(backoff.ServerBusy, &env.Rand, 0)
	}
	t.retryAt = now.Add(demanded)
	if f.Wait > 0 {
		learn(ports.Fact{Kind: ports.FactStoreBusy, Store: c.to.Store, Wait: f.Wait}, out)
	} else if c.replaceable() {
		learn(ports.Fact{Kind: ports.FactStoreBusy, Store: c.to.Store, Wait: busyTime}, out)
	}
	if f.Wait == 0 && c.target == c.leading {
		c.learnStalled(out)
		if id := c.region.Peers[c.target].ID; c.round.busyPeer != id {
			c.round.busyPeer, c.round.busies = id, 0
		}
		c.round.busies = min(c.round.busies+1, busyDoubts)
		t.suspect = c.round.busies == busyDoubts || !t.confirmed && (t.retryAt >= c.leaves() ||
			c.round.busies == 1 && hindered(env.Stores.Store(c.to.Store), now))
	}
	c.route(env, now, out)
}

// onStoreNotMatch reports that another store answers at the address.
func (c *Call) onStoreNotMatch(env *sm.Env, now ports.Instant, out *sm.Effects) {
	c.try(c.target).failed = true
	c.learnMismatch(out)
	c.route(env, now, out)
}

// onUnanswered handles Lost and Unsent: the store is reported, not waited for, and
// the next peer is asked at once.
func (c *Call) onUnanswered(env *sm.Env, now ports.Instant, cause ports.Cause, out *sm.Effects) {
	if cause.Kind == ports.CauseTimeout && (now >= c.spec.Deadline && !c.overdue(now) || c.processPaused(now)) {
		c.record(ports.FaultNone, cause) // it says nothing about the peer
		c.route(env, now, out)
		return
	}
	c.ended(now, ports.FaultNone, cause)
	c.try(c.target).failed = true
	switch cause.Kind {
	case ports.CauseClosed, ports.CauseMalformed:
		c.refused(cause)
		return
	case ports.CauseRejected, ports.CauseOtherCluster:
		c.onRefusal(env, now, cause, out)
		return
	case ports.CauseUnimplemented:
		if c.way == asLeader {
			c.confirm(env, now, out)
			return
		}
		c.askLeaderFirst() // a store without reads of keys, as TiFlash is
	case ports.CauseTimeout:
		if c.replaceable() {
			c.learnSilent(c.target, c.to.Store, out)
		}
		c.learnStalled(out)
		// An attempt that had little time proves nothing about the store.
		if now.Sub(c.sentAt) >= env.Knobs.ProbeTimeout {
			c.learnFailed(out)
		}
	case ports.CauseNone, ports.CauseConnection, ports.CauseNotFound, ports.CauseHung:
		c.learnFailed(out)
	}
	c.route(env, now, out)
}

func (c *Call) learnMismatch(out *sm.Effects) {
	learn(ports.Fact{Kind: ports.FactStoreMismatch, Store: c.to.Store, FailEpoch: c.failEpoch}, out)
}

func (c *Call) learnFailed(out *sm.Effects) {
	learn(ports.Fact{Kind: ports.FactStoreFailed, Store: c.to.Store, Via: c.header.Via.Store, FailEpoch: c.failEpoch}, out)
}
