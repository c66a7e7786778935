package sm

import (
	"time"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// EffectKind identifies the action that a machine requests from its runner.
type EffectKind uint8

// The effect kinds. An effect with a token is answered by exactly one event, of a kind listed in parentheses.
const (
	// EffectSend submits Request to To (Reply, Lost or Unsent).
	EffectSend EffectKind = iota
	// EffectTimestamp requests a timestamp from PD (Timestamp or Refused).
	EffectTimestamp
	// EffectArm sets a timer for At (Timer).
	EffectArm
	// EffectQuery queries PD for regions or stores (Placed or Refused).
	EffectQuery
	// EffectProbe probes the store at To (Probed).
	EffectProbe
	// EffectAsk sends the lookup Ask to the shared table that handles it (Tell).
	EffectAsk
	// EffectLearn reports Fact to the shared tables. No event follows.
	EffectLearn
	// EffectTell notifies Waiter with a Tell event. No event follows for the emitting machine.
	EffectTell
	// EffectForget closes the connections to To. No event follows.
	EffectForget
	// EffectAnswer unblocks the caller, which may then read the machine's result.
	EffectAnswer
	// EffectSafePoint requests the GC safe point from the [ports.SafePointSource] (Placed or Refused).
	EffectSafePoint
	// EffectAdminister sends Admin to [ports.Admin] (Placed or Refused).
	EffectAdminister
	// EffectOpen opens Stream with Request to To, and receives its first reply (Reply, Lost or Unsent).
	EffectOpen
	// EffectMore receives the next reply of Stream (Reply, Lost or Unsent).
	EffectMore
	// EffectCancel ends Stream. No event follows.
	EffectCancel
	// EffectOpenFeed opens Stream as the change feed from To, and receives its first message (Reply, Lost or Unsent).
	EffectOpenFeed
	// EffectRegister sends Registration on the feed Stream, and EffectDeregister ends it. No event follows.
	EffectRegister
	EffectDeregister
)

// String implements [fmt.Stringer].
func (k EffectKind) String() string {
	return enum.Name(k, "EffectKind", []string{
		EffectSend: "send", EffectTimestamp: "timestamp", EffectArm: "arm", EffectQuery: "query",
		EffectProbe: "probe", EffectAsk: "ask", EffectLearn: "learn", EffectTell: "tell", EffectForget: "forget",
		EffectAnswer: "answer", EffectSafePoint: "safe point", EffectAdminister: "administer", EffectOpen: "open",
		EffectMore: "more", EffectCancel: "cancel",
		EffectOpenFeed: "open feed", EffectRegister: "register", EffectDeregister: "deregister",
	})
}

// Effect is one request from a machine to its runner. Only the fields of its kind are set. Pointers are valid until the
// runner has performed the effect.
type Effect struct {
	Kind    EffectKind
	Stream  Stream
	Tok     ports.Tok
	To      ports.Endpoint
	Header  *ports.Header
	Request ports.Request
	// At is the firing time of an EffectArm, and the deadline of any other effect that has a token.
	At    ports.Instant
	Query *ports.Query
	Admin *ports.AdminRequest
	Ask   *ports.Ask
	Fact  *ports.Fact
	Cause ports.Cause
	// Registration belongs to EffectRegister. For EffectDeregister only its ID is set.
	Registration *ports.FeedRegistration
	// Waiter is the recipient of an EffectTell.
	Waiter ports.Waiter
	// Pause is the name under which observers see a backoff or a wait for a shared table. It is empty for other timers.
	Pause string
	// Counts means that the request of an EffectSend or EffectOpen occupies a slot of its store. Budget is then the time
	// that its caller has for it, or 0 if its latency says nothing about the store's queue.
	Counts bool
	Budget time.Duration
	// Replica describes the request of an EffectSend or EffectOpen to observers, if it belongs to a replica read.
	Replica ports.ReplicaAttempt
	// Deferrable means that the request's slot is one of those that pace repeated rollbacks.
	Deferrable bool
}

// Effects is the list to which machines append their effects. The runner owns and reuses it; a machine never reads it.
type Effects struct {
	List []Effect
	// Encoded holds the keyspace-encoded copies of the requests in List.
	Encoded key.Memory
}

// Reset empties the list and keeps its memory.
func (o *Effects) Reset() {
	clear(o.List)
	o.List = o.List[:0]
	o.Encoded.Reset()
}

func (o *Effects) add() *Effect {
	if len(o.List) < cap(o.List) {
		o.List = o.List[:len(o.List)+1]
	} else {
		o.List = append(o.List, Effect{})
	}
	return &o.List[len(o.List)-1]
}

// Send submits a request. hdr and req must stay valid until the runner has performed the effect.
func (o *Effects) Send(tok ports.Tok, to ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant) {
	e := o.add()
	e.Kind, e.Tok, e.To, e.Header, e.Request, e.At = EffectSend, tok, to, hdr, req, deadline
}

// Count makes the request that was just added occupy a slot of its store; see Effect.Counts.
func (o *Effects) Count(budget time.Duration) {
	e := &o.List[len(o.List)-1]
	e.Counts, e.Budget = true, budget
}

// MarkDeferrable sets Effect.Deferrable of the request that was just added.
func (o *Effects) MarkDeferrable() { o.List[len(o.List)-1].Deferrable = true }

// MarkReplica sets Effect.Replica of the request that was just added.
func (o *Effects) MarkReplica(a ports.ReplicaAttempt) { o.List[len(o.List)-1].Replica = a }

// Timestamp requests a timestamp from PD.
func (o *Effects) Timestamp(tok ports.Tok, deadline ports.Instant) {
	e := o.add()
	e.Kind, e.Tok, e.At = EffectTimestamp, tok, deadline
}

// Arm sets a timer. pause is the name of the backoff, or "" if the timer is not a backoff.
func (o *Effects) Arm(tok ports.Tok, at ports.Instant, pause string) {
	e := o.add()
	e.Kind, e.Tok, e.At, e.Pause = EffectArm, tok, at, pause
}

// Query queries PD for regions or stores.
func (o *Effects) Query(tok ports.Tok, q *ports.Query, deadline ports.Instant) {
	e := o.add()
	e.Kind, e.Tok, e.Query, e.At = EffectQuery, tok, q, deadline
}

// SafePoint requests the GC safe point from PD.
func (o *Effects) SafePoint(tok ports.Tok, deadline ports.Instant) {
	e := o.add()
	e.Kind, e.Tok, e.At = EffectSafePoint, tok, deadline
}

// Administer sends an administrative request to PD. req must stay valid until the runner has performed the effect.
func (o *Effects) Administer(tok ports.Tok, req *ports.AdminRequest, deadline ports.Instant) {
	e := o.add()
	e.Kind, e.Tok, e.Admin, e.At = EffectAdminister, tok, req, deadline
}

// Probe checks the liveness of a store.
func (o *Effects) Probe(tok ports.Tok, to ports.Endpoint, deadline ports.Instant) {
	e := o.add()
	e.Kind, e.Tok, e.To, e.Header, e.At = EffectProbe, tok, to, nil, deadline
}

// ProbeVia checks whether a store is reachable through a proxy store. It emits a probe whose header names the proxy.
func (o *Effects) ProbeVia(tok ports.Tok, to, via ports.Endpoint, deadline ports.Instant) {
	e := o.add()
	e.Kind, e.Tok, e.To, e.Header, e.At = EffectProbe, tok, to, &ports.Header{Via: via}, deadline
}

// Ask sends a lookup to a shared table. The runner fills in the operation of ask.Waiter.
func (o *Effects) Ask(tok ports.Tok, ask *ports.Ask) {
	e := o.add()
	e.Kind, e.Tok, e.Ask, e.At = EffectAsk, tok, ask, ask.Deadline
}

// Await is like Ask, for a lookup that makes the operation wait. pause is the name under which observers see the wait.
func (o *Effects) Await(tok ports.Tok, ask *ports.Ask, pause string) {
	o.Ask(tok, ask)
	o.List[len(o.List)-1].Pause = pause
}

// Learn reports a fact to the shared tables.
func (o *Effects) Learn(fact *ports.Fact) {
	e := o.add()
	e.Kind, e.Fact = EffectLearn, fact
}

// Tell notifies a waiter that its lookup has finished. A cause other than CauseNone means that the lookup failed.
func (o *Effects) Tell(w ports.Waiter, cause ports.Cause) {
	e := o.add()
	e.Kind, e.Waiter, e.Cause = EffectTell, w, cause
}

// Forget closes the connections to an endpoint.
func (o *Effects) Forget(to ports.Endpoint) {
	e := o.add()
	e.Kind, e.To = EffectForget, to
}

// Answer unblocks the caller.
func (o *Effects) Answer() { o.add().Kind = EffectAnswer }
