package route

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

const (
	// leaderAttempts and leaderTime bound what a round spends on the presumed leader (client-go: 10 attempts, 50 s).
	leaderAttempts = 10
	leaderTime     = 50 * time.Second
	// busyDoubts is the number of plain ServerIsBusy answers from which on the
	// others are asked, after each, whether the peer leads at all: a store can be
	// busy before it gets to the question (tikv: src/read_pool.rs, before the Raft
	// check).
	busyDoubts = 2
	// unreachableRounds is the number of rounds after which a read is sent to a
	// store that probes do not reach, though others answer.
	unreachableRounds = 4
)

// try is what happened to one peer in the present round.
type try struct {
	attempts uint8
	// spent is the time that its attempts have taken.
	spent time.Duration
	// queued is the wait that its store has estimated when it refused a read for its busy threshold.
	queued time.Duration
	// notLeader: it said so. failed: it gave no answer that counts. suspect: its
	// store is busy all the time; the others are asked whether it leads.
	notLeader, failed, suspect bool
	// read: it was asked for a read that it may serve without being the leader. Such attempts do not count above.
	read bool
	// refused: the server at its address refused to be asked.
	refused bool
	// confirmed: another peer named it as the leader.
	confirmed bool
	// retryAt is the instant until which its store demanded a pause. It is waited for when the peer is picked again, or
	// when no peer is left, but not on the way to another peer.
	retryAt ports.Instant
}

// round is what happened to all peers in a round.
type round struct {
	// count numbers the rounds of a call.
	count uint8
	// answered: some peer gave an answer.
	answered bool
	// busies counts plain busy answers of busyPeer while it was the presumed leader, up to busyDoubts; later rounds
	// go on counting.
	busies   uint8
	busyPeer ports.PeerID
	// limit bounds the next attempt when it goes to a store that is probably unreachable.
	limit time.Duration
}

// at returns what happened to a peer; the zero try if nothing did.
func (c *Call) at(i int) try {
	if i < len(c.tries) {
		return c.tries[i]
	}
	return try{}
}

// try returns the record of a peer to change it.
func (c *Call) try(i int) *try {
	if n := len(c.region.Peers); len(c.tries) < n {
		c.tries = append(c.tries, make([]try, n-len(c.tries))...)
	}
	return &c.tries[i]
}

// standing is what the store view says about a peer's store.
type standing uint8

const (
	unresolved standing = iota
	reachable
	doubtful
	unreachable
	removed
)

func standingOf(s *sm.Store) standing {
	switch {
	case s == nil:
		return unresolved
	case s.State == ports.StoreTombstone || s.Address == "":
		return removed
	case forwarded(s):
		return reachable
	}
	switch s.Liveness {
	case sm.Reachable:
		return reachable
	case sm.Suspect:
		return doubtful
	case sm.Unreachable:
		return unreachable
	}
	return removed
}

// pick chooses a peer and makes the call Ready, or waits for what that takes.
func (c *Call) pick(env *sm.Env, now ports.Instant, out *sm.Effects) {
	i, unreached := c.choose(env, now)
	c.wakeStores(env, i, out)
	if i < 0 {
		c.endRound(env, now, out)
		return
	}
	s := env.Stores.Store(c.region.Peers[i].Store)
	if standingOf(s) == unresolved {
		c.resolve(env, now, i, out)
		return
	}
	if retryAt := c.at(i).retryAt; retryAt > now {
		c.pauseUntil(env, now, retryAt, backoff.ServerBusy, out)
		return
	}
	if unreached && !c.pausedSinceSend {
		c.pause(env, now, backoff.TiKVRPC, settleTime, out)
		return
	}
	c.round.limit = c.replicaLimit(i)
	if unreached {
		c.round.limit = c.unreachableTimeout()
	}
	c.target, c.failEpoch = i, s.FailEpoch
	c.to = ports.Endpoint{Store: s.ID, Address: s.Address}
	c.header.Via = s.Via
	if c.pays(env) {
		c.pay(env, out)
		return
	}
	c.state, c.wait = callReady, 0
}

// choose returns the index of the peer to ask next, -1 when none is left. unreached: probes say that the peer's
// store does not answer.
func (c *Call) choose(env *sm.Env, now ports.Instant) (i int, unreached bool) {
	if i, c.way = c.replica(env, now); i >= 0 {
		return i, false
	}
	if c.leads(env) {
		if unserved(c.region, c.leading) {
			if i := c.detour(env, now); i >= 0 {
				return i, false
			}
		}
		return c.leading, false
	}
	if i := c.another(env, now); i >= 0 {
		return i, false
	}
	lead := c.at(c.leading)
	if lead.suspect {
		return -1, false // no peer names another leader: the busy store is waited for, and PD asked
	}
	if lead.attempts == 0 && !lead.notLeader && !lead.failed &&
		standingOf(env.Stores.Store(c.region.Peers[c.leading].Store)) == reachable {
		return c.leading, false // its store has failed since, but no other peer can be asked
	}
	return c.unreachablePeer(env), true
}

// leads reports whether the presumed leader can be asked right away. It cannot when its store has failed since it was
// found to lead: a peer on another store reports whether leadership has moved, and answers sooner than a store that may
// be hung, unless it has a long queue.
func (c *Call) leads(env *sm.Env) bool {
	t := c.at(c.leading)
	if t.attempts >= leaderAttempts || t.spent >= leaderTime || t.notLeader || t.failed || t.suspect {
		return false
	}
	s := env.Stores.Store(c.region.Peers[c.leading].Store)
	switch standingOf(s) {
	case unresolved:
		return true
	case reachable:
		return t.confirmed || c.leading != c.region.Leading || s.FailEpoch == c.region.FailEpoch ||
			slices.ContainsFunc(c.tries, func(t try) bool { return t.queued > 0 })
	case doubtful, unreachable, removed:
		return false
	}
	return false
}

// detour returns a peer to ask before the leader, when the last call that asked the
// leader was not served; -1 when there is no reason for it, or no peer on a store with a
// known address: PD may be silent, and the leader well. A detour does not wait in a long queue either.
func (c *Call) detour(env *sm.Env, now ports.Instant) int {
	if t := c.at(c.leading); t.attempts > 0 || t.confirmed {
		return -1
	}
	i := c.another(env, now)
	if i >= 0 && (c.at(i).queued > 0 || standingOf(env.Stores.Store(c.region.Peers[i].Store)) == unresolved) {
		return -1
	}
	return i
}

// another returns a peer that has not been asked in this round and whose store is
// well, -1 if there is none. Peers that have not served, and stores that are slow or busy
// by their own account, come after others. Of several, any: which one does not matter, as
// long as not all clients choose the same.
func (c *Call) another(env *sm.Env, now ports.Instant) int {
	best, unknown := -1, -1
	seen, last := uint64(0), true
	for i := range c.region.Peers {
		if !c.eligible(i) || i == c.leading || c.at(i).attempts > 0 || c.isDown(i) {
			continue
		}
		s := env.Stores.Store(c.region.Peers[i].Store)
		switch standingOf(s) {
		case unresolved:
			if unknown < 0 {
				unknown = i
			}
		case reachable:
			switch worse := unserved(c.region, i) || hindered(s, now); {
			case worse && !last:
				continue
			case !worse && last:
				seen, last = 0, false
			}
			seen++
			if seen == 1 || env.Rand.Below(seen) == 0 {
				best = i
			}
		case doubtful, unreachable, removed:
		}
	}
	if best < 0 {
		return unknown
	}
	return best
}

// hindered reports whether a store has said that it is slow, or busy for a while, or is reached through another one.
func hindered(s *sm.Store, now ports.Instant) bool {
	return s != nil && (s.SlowUntil > now || s.BusyUntil > now || forwarded(s))
}

// unreachablePeer returns a peer on a store that is not known to be well, -1 if none is
// worth a try. While other peers answer, the region is electing a leader among
// them, and a request to an unreachable store would only be lost; but probes can be wrong,
// so that now and then a read finds out.
func (c *Call) unreachablePeer(env *sm.Env) int {
	if c.round.answered && (c.spec.Verb.Proposes() || c.round.count%unreachableRounds != unreachableRounds-1) {
		return -1
	}
	best, rank := -1, removed
	for i := range c.region.Peers {
		if !c.eligible(i) || c.at(i).attempts > 0 {
			continue
		}
		if s := standingOf(env.Stores.Store(c.region.Peers[i].Store)); s < rank {
			best, rank = i, s
		}
	}
	return best
}

// unreachableTimeout is how long an attempt may last that goes to a store which probes do not reach. It must be
// short, for the store may be hung, but if probes are wrong about a store that is slow, requests must get through in
// the end.
func (c *Call) unreachableTimeout() time.Duration {
	if c.round.answered {
		return settleTime
	}
	return settleTime << min(c.round.count, 6)
}

// eligible reports whether a peer may be asked at all in this round.
func (c *Call) eligible(i int) bool {
	p, t := &c.region.Peers[i], c.at(i)
	return canLead(p) && (!p.Witness || i == c.leading) && !t.notLeader && !t.failed
}

func (c *Call) isDown(i int) bool { return slices.Contains(c.region.Down, c.region.Peers[i].ID) }

// resolve asks the store table for a peer's store.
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
	if c.confirming {
		c.onConfirmed(env, ev.Now, ev.Cause, out)
		return
	}
	switch ev.Cause.Kind {
	case ports.CauseNone:
		if c.asks++; c.asks < manyAsks {
			break
		}
		c.asks = 0
		c.try(c.target).failed = true
	case ports.CauseClosed, ports.CauseRejected, ports.CauseMalformed, ports.CauseUnimplemented,
		ports.CauseOtherCluster:
		c.refused(ev.Cause)
		return
	case ports.CauseTimeout, ports.CauseConnection, ports.CauseNotFound, ports.CauseHung:
		c.cause = ev.Cause
		c.try(c.target).failed = true
	}
	c.route(env, ev.Now, out)
}

// endRound pauses, unless a pause has just ended, and begins the next round. A pause that the presumed leader demands
// comes before those of other peers.
func (c *Call) endRound(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if c.allRefused() {
		if c.refusals++; c.refusals == maxRefusals {
			c.refused(c.cause)
			return
		}
	}
	retryAt := c.at(c.leading).retryAt
	if retryAt <= now {
		for i := range c.tries {
			retryAt = max(retryAt, c.tries[i].retryAt)
		}
	}
	answered := c.round.answered
	if len(c.tries) > 0 || !c.pausedSinceSend {
		c.reportOthers(out)
		c.learnUnserved(c.leading, out)
	}
	if c.region == c.learnt && c.asks == 0 {
		c.learnt = nil // it did not serve: where the table has nothing in its place, it is asked again
	}
	c.nextRound()
	switch {
	case retryAt > now:
		c.pauseUntil(env, now, retryAt, backoff.ServerBusy, out)
	case c.pausedSinceSend:
		c.pausedSinceSend = false // it serves for one round
		c.route(env, now, out)
	case answered:
		c.pause(env, now, backoff.RegionScheduling, 0, out)
	default:
		c.pause(env, now, backoff.TiKVRPC, settleTime, out)
	}
}

// nextRound begins a new round with the same region, unless the table has a newer one by
// then: what the round has found out lets the table ask PD.
func (c *Call) nextRound() {
	c.tries = c.tries[:0]
	c.round = round{count: c.round.count + 1, busies: c.round.busies, busyPeer: c.round.busyPeer}
}
