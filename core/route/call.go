package route

import (
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Call routes one request: it finds region and store, picks a peer, and handles
// every region error and transport failure until the region serves the request or
// the deadline passes.
//
//	           told                  told                    Send
//	locating ───────▶ (pick a peer) ───────▶ ready ───────────────────▶ sending
//	    ▲                 │    ▲  ▲                                        │
//	    │ no usable entry │    │  └── another peer at once ◀───────────────┤ fault, Lost, Unsent
//	    └─────────────────┤    │                                           │
//	                      │    └──timer── pausing ◀── pause ───────────────┤
//	     store unknown    ▼                  ▲                             │ served
//	                  resolving              │ Pause                       ▼
//	                                         └──────────────────────── finished
//
// Peers are tried in rounds. A round begins with the presumed leader and goes on to the other peers with plain
// requests: one that does not lead names the leader. When no peer is left, the round ends: a pause, the region is
// loaded anew, and the next round begins. Every round has at least one pause that grows, so that no failure makes a
// call spin; unless a store demands more, it is no longer than half a second, so that a new leader is found soon after
// it was elected.
//
// Hung stores: attempts end before their timeout, although no timer is armed for that. The network detects that a store
// is silent and answers what is in flight there with Lost and [ports.CauseHung] (see [ports.Network]). The call goes on
// with another peer and reports the store; from then on the store table's probes keep every call away from it until it
// answers one. While the region elects, calls go round its other peers with pauses of at most half a second, and so
// find the new leader within that time. A write whose attempt was given up may have been applied.
//
// A call is a child machine: its parent starts it, steps it, and attaches the
// request whenever the call is [Ready]. Not safe for concurrent use.
type Call struct {
	state callState
	// way is how the target is asked. leaderFirst: a read that others may serve is for the leader first.
	way         way
	leaderFirst bool
	// spare: the target was one of several peers that can serve the read.
	spare bool
	wait  uint32 // the generation that is awaited, 0 if none

	// attempts counts submitted requests, reached those that may have reached a store; maybe: one of them may have been
	// applied.
	attempts, reached uint32
	maybe             bool
	fault             ports.FaultKind
	// asks counts the questions to tables since the last attempt.
	asks uint8
	// pausedSinceSend: a pause has ended since the last attempt. woken: the last one ended early.
	pausedSinceSend, woken bool
	// listening: the store table may end this pause.
	listening bool
	// confirming: PD is asked whether a store is where the call asked it. refusals is the number of rounds in which all
	// stores refused to be asked, refuser the store that did so last.
	confirming bool
	refusals   uint8
	refuser    ports.StoreID
	result     ending

	// region is the entry in use, leading the index of the peer that this call takes for the leader, target that of the
	// peer that was picked.
	region          *sm.Region `fp:"shared"`
	leading, target int
	// to and failEpoch are the target's store as it was when it was picked.
	to        ports.Endpoint
	failEpoch uint32
	sentAt    ports.Instant
	// learnt is an entry that answers to this call have made newer than the view's. newer is the region version that
	// failed: only something newer takes its place.
	learnt *sm.Region `fp:"shared"`
	newer  ports.RegionVersion

	// tries are what happened to the peers of region in this round; empty while
	// nothing did.
	tries []try
	round round
	// blocked is whose lock the call has paused for since the region's last answer.
	blocked sm.Wait
	// paid is how many tokens of the resource group were got for the next attempt.
	paid float64

	spec   Spec
	header ports.Header

	// The rest is used only after an attempt has failed.
	history sm.History
	cause   ports.Cause
	backoff backoff.Backoff
}

// ending is the compact form of a [Result].
type ending struct {
	kind    ResultKind
	reply   ports.Reply `fp:"-"`
	failure sm.FailureRef
}

type callState uint8

const (
	callIdle callState = iota
	callLocating
	callResolving
	callPaying
	callReady
	callSending
	callPausing
	callFinished
)

// Start begins to route. Afterwards the call is Waiting, Ready or Finished.
func (c *Call) Start(env *sm.Env, now ports.Instant, spec Spec, out *sm.Effects) {
	c.start(env, now, &spec, out) // Start is inlined, so that the spec is not copied for the call
}

func (c *Call) start(env *sm.Env, now ports.Instant, spec *Spec, out *sm.Effects) {
	c.Forget()
	c.spec = *spec
	c.spec.Timeout = env.Knobs.AttemptTimeout(spec.Verb)
	if spec.Timeout > 0 {
		c.spec.Timeout = min(c.spec.Timeout, spec.Timeout)
	}
	a := &c.spec.Attributes
	c.header.Priority, c.header.RequestSource = a.Priority, a.RequestSource
	c.header.TxnSource, c.header.AllowedOnAlmostFull = a.TxnSource, a.AllowedOnAlmostFull
	c.header.FromTiDB = env.Knobs.FromTiDB
	if a.ResourceGroupTag != "" {
		c.header.ResourceGroupTag = []byte(a.ResourceGroupTag)
	}
	if a.ResourceGroup != "" && !c.background() {
		c.header.ResourceGroup = a.ResourceGroup
	}
	if k := env.Codec.Keyspace; k != nil {
		c.header.API, c.header.Keyspace = ports.API2, k.ID
	}
	c.route(env, now, out)
}

// Forget makes the call idle, and keeps memory for the next Start. An idle call is not written to.
func (c *Call) Forget() {
	if c.state != callIdle {
		tries := c.tries[:0]
		*c = Call{} // in place, without a copy
		c.tries = tries
	}
}

// background reports whether other transactions wait until the request is done, and no caller does. The resource group
// pays for it, but neither its priority nor its tokens decide when the request is served.
func (c *Call) background() bool { return c.spec.Background || c.spec.Verb.Upkeep() }

// Step moves the call by one event. A parent hands on the events with the call's
// hop, and a cancel.
func (c *Call) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("route.Call", callStates[c.state], ev.Kind)
	if ev.Kind == ports.EventCancel {
		c.onCancel(env, ev.Now, out)
		return
	}
	if c.wait == 0 || ev.Tok.Gen != c.wait {
		return
	}
	switch c.state {
	case callLocating:
		c.onLocating(env, ev, out)
	case callResolving:
		c.onResolving(env, ev, out)
	case callPaying:
		c.onPaying(env, ev, out)
	case callSending:
		c.onSending(env, ev, out)
	case callPausing:
		c.onPausing(env, ev, out)
	case callIdle, callReady, callFinished:
	}
}

// leaves returns the instant at which the caller gives up.
func (c *Call) leaves() ports.Instant {
	if c.spec.Leaves > 0 {
		return min(c.spec.Deadline, c.spec.Leaves)
	}
	return c.spec.Deadline
}

// minAttempt is the time that an attempt gets at least, if the deadline permits. Ordinary requests need much less.
const minAttempt = 2 * time.Second

// Allowance returns how long the next attempt may take. It leaves a quarter of the time that the call has left for
// another attempt: a request or its answer can get lost while the store serves all others. An attempt that outlasts the
// caller leaves time for another one, too, since a lost commit would leave its locks behind. If the store is doubted,
// the attempt is short, so that another store is asked soon.
func (c *Call) Allowance(now ports.Instant) time.Duration {
	at, left := c.spec.Deadline, c.spec.Deadline.Sub(now)
	if now < c.spec.Leaves {
		left = min(left, c.spec.Leaves.Sub(now))
	}
	if !c.spec.Once {
		at = min(at, now.Add(max(left/4*3, minAttempt)))
	}
	at = min(at, now.Add(c.spec.Timeout))
	if c.round.limit > 0 {
		at = min(at, now.Add(c.round.limit))
	}
	return at.Sub(now)
}

// Send submits the request; the call must be Ready. req stays in place and
// unchanged until the call is Ready again or Finished.
func (c *Call) Send(env *sm.Env, now ports.Instant, req ports.Request, out *sm.Effects) {
	if c.state != callReady {
		return
	}
	at := now.Add(c.Allowance(now))
	c.header.Region, c.header.Peer = c.region.RegionVersion, c.region.Peers[c.target]
	c.header.ReplicaRead, c.header.StaleRead = c.way == asReplica, c.way == asStale
	c.header.BusyThreshold = c.threshold()
	c.header.IsRetry = c.header.IsRetry || c.reached > 0
	c.header.MaxExecution = max(at.Sub(now), time.Millisecond)
	if c.spec.Verb.Proposes() {
		c.header.MaxExecution = max(at.Sub(now)*2/3, time.Millisecond)
	}
	if c.spec.Attributes.ResourceGroup != "" {
		c.spendOnRequest(env, req, out)
	}
	c.attempts++
	c.asks, c.pausedSinceSend, c.sentAt = 0, false, now
	c.state = callSending
	out.Send(c.token(env), c.to, &c.header, env.Codec.Request(req, &out.Encoded), at)
}

// Again routes the same spec once more after a reply, keeping history and
// backoffs.
func (c *Call) Again(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if c.state == callFinished && c.result.kind == Replied {
		c.result = ending{}
		c.askLeaderFirst()
		c.route(env, now, out)
	}
}

// Blocked records the lock for which the next pause is made. Failures contain it until the region answers again.
func (c *Call) Blocked(by sm.Wait) { c.blocked = by }

// Pause waits by the curve of the kind, at most ceiling when that is not 0, and
// then goes on as Again.
func (c *Call) Pause(env *sm.Env, now ports.Instant, kind backoff.Kind, ceiling time.Duration, out *sm.Effects) {
	if c.state == callFinished && c.result.kind == Replied {
		c.result = ending{}
		c.askLeaderFirst()
		c.pause(env, now, kind, ceiling, out)
	}
}

// Raise lets the next pause of a kind last for half of a time at least, as far as its curve goes.
func (c *Call) Raise(kind backoff.Kind, to time.Duration) { c.backoff.Raise(kind, to) }

// route finds the region, then a peer. It is where every state but sending ends
// up, and the only place where time runs out.
func (c *Call) route(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if now >= c.spec.Deadline {
		c.report(out)
		c.fail(sm.FailDeadline)
		return
	}
	if c.locate(env, now, out) {
		c.pick(env, now, out)
	}
}

// onCancel ends the call. What is in flight may still be applied.
func (c *Call) onCancel(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if c.state == callIdle || c.state == callFinished {
		return
	}
	if c.awaited().PD != "" {
		c.cause = trouble(env, c.cause)
	}
	if c.state == callSending {
		c.maybe = true
		c.onGivenUp(now, out)
	}
	c.report(out)
	if c.state == callPaying && now >= c.leaves() {
		c.fail(sm.FailThrottled)
		return
	}
	c.fail(sm.FailCancelled)
}

// onGivenUp counts an attempt to which the caller did not wait for an answer, unless it had hardly any time.
func (c *Call) onGivenUp(now ports.Instant, out *sm.Effects) {
	if now < c.spec.Deadline && now.Sub(c.sentAt) < promptTime || !c.overdue(now) {
		return
	}
	if c.replaceable() {
		c.learnSilent(c.target, c.to.Store, out)
	}
	c.learnStalled(out)
	if c.way == asLeader {
		t := c.try(c.target)
		t.attempts, t.failed = t.attempts+1, true
	}
}

func (c *Call) onSending(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch ev.Kind {
	case ports.EventReply:
		c.reached++
		if c.spec.Attributes.ResourceGroup != "" && ev.Reply != nil {
			c.spendOnReply(env, ev, out)
		}
		if ev.Reply == nil {
			c.maybe = true
			c.onUnanswered(env, ev.Now, ports.Cause{Kind: ports.CauseMalformed}, out)
			return
		}
		if fault := ports.FaultOf(ev.Reply); fault != nil {
			c.onFault(env, ev.Now, fault, out)
			return
		}
		if !env.Codec.Reply(ev.Reply) {
			c.maybe = true
			c.onUnanswered(env, ev.Now, ports.Cause{Kind: ports.CauseMalformed}, out)
			return
		}
		c.onServed(env, ev.Now, ev.Reply, out)
	case ports.EventLost:
		c.reached++
		c.maybe = c.maybe || ev.Cause.MayBeApplied()
		c.onUnanswered(env, ev.Now, ev.Cause, out)
	case ports.EventUnsent:
		c.onUnanswered(env, ev.Now, ev.Cause, out)
	case ports.EventStart, ports.EventTimer, ports.EventTimestamp, ports.EventPlaced, ports.EventRefused,
		ports.EventProbed, ports.EventCancel, ports.EventAsk, ports.EventTell, ports.EventLearn, ports.EventSweep:
	}
}

// onServed ends the call with a reply and reports to the tables what it proves.
func (c *Call) onServed(env *sm.Env, now ports.Instant, reply ports.Reply, out *sm.Effects) {
	if c.way == asLeader {
		if c.target != c.region.Leading || c.failEpoch != c.region.FailEpoch || c.region == c.learnt ||
			unserved(c.region, c.target) {
			c.learnLeader(c.target, out)
		}
		c.leading = c.target
	} else if len(c.tries) > 0 {
		c.reportLeader(out)
	}
	s := env.Stores.Store(c.to.Store)
	if c.replicas() != nil {
		c.review(env, now, s, out)
	}
	switch {
	case hasBeenSilent(c.region, c.target, s):
		c.learnPeerAlive(out)
	case s != nil && s.Liveness != sm.Reachable && c.header.Via.Store == 0:
		c.learnStoreAlive(out)
	}
	c.tries, c.round = c.tries[:0], round{}
	c.blocked = sm.Wait{}
	c.state, c.wait = callFinished, 0
	c.result = ending{kind: Replied, reply: reply}
}

func (c *Call) onPausing(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch x := ev.Kind; {
	case x == ports.EventTimer:
		c.pausedSinceSend = true
		c.route(env, ev.Now, out)
	case x == ports.EventTell && c.listening:
		c.onWoken(env, ev.Now, out)
	}
}

// pause waits by the curve of a kind.
func (c *Call) pause(env *sm.Env, now ports.Instant, kind backoff.Kind, ceiling time.Duration, out *sm.Effects) {
	c.pauseUntil(env, now, now.Add(c.backoff.Next(kind, &env.Rand, ceiling)), kind, out)
}

// pauseUntil waits until an instant, or until the deadline if that comes first, or until the presumed leader's store
// answers again.
func (c *Call) pauseUntil(env *sm.Env, now, at ports.Instant, kind backoff.Kind, out *sm.Effects) {
	c.state = callPausing
	tok, until := c.token(env), min(at, c.spec.Deadline)
	out.Arm(tok, until, kind.String())
	c.listen(env, now, tok, until, out)
}

// fail ends the call without a reply.
func (c *Call) fail(code sm.FailureCode) {
	wait := c.awaited()
	c.state, c.wait = callFinished, 0
	c.result = ending{kind: Failed, failure: sm.Refer(sm.Failure{
		Code: code, Fault: c.fault, Cause: c.cause, History: c.history, Wait: wait,
	})}
}

// awaited returns for what the call waits, apart from the answers of stores.
func (c *Call) awaited() sm.Wait {
	wait := c.blocked
	switch {
	case c.state == callLocating, c.region == nil:
		wait.PD = sm.WaitRegion
	case c.state == callPaying:
		wait.PD = sm.WaitTokens
	case c.state == callResolving, c.to.Address == "":
		wait.PD = sm.WaitStore
	}
	return wait
}

// token returns a fresh token, whose answer is awaited from here on.
func (c *Call) token(env *sm.Env) ports.Tok {
	tok := env.Token()
	c.wait = tok.Gen
	return tok
}

// learn reports a fact to the tables. Facts outlive the step, so each has memory of its own.
func learn(f ports.Fact, out *sm.Effects) { out.Learn(&f) }

// learnPeerAlive reports that the target, which has been silent, has answered.
func (c *Call) learnPeerAlive(out *sm.Effects) {
	learn(ports.Fact{
		Kind: ports.FactStoreAlive, Region: c.region.RegionVersion, Key: c.region.Range.Start,
		Peer: c.region.Peers[c.target], Store: c.to.Store, Via: c.header.Via.Store,
	}, out)
}

// learnStoreAlive reports that the target's store has answered.
func (c *Call) learnStoreAlive(out *sm.Effects) {
	learn(ports.Fact{Kind: ports.FactStoreAlive, Store: c.to.Store}, out)
}

// learnLeader reports the region's leader to the region table.
func (c *Call) learnLeader(i int, out *sm.Effects) {
	learn(ports.Fact{
		Kind: ports.FactLeader, Region: c.region.RegionVersion, Key: c.region.Range.Start, Peer: c.region.Peers[i],
	}, out)
}
