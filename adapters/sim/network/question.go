package network

import (
	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/ports"
)

// question is something that PD is asked, or a probe, until it is answered.
type question struct {
	client   *Client
	deadline ports.Instant
	// place is its index in the client's list, -1 once it is answered; uses counts what still points to it.
	place, uses int
	tok         ports.Tok
	sink        ports.Sink
	// ts is the timestamp, or the safe point, that is answered.
	ts ports.Timestamp
	// placement: query is what PD is asked. admin, when set, is. safePoint: how far garbage is collected. probe: a
	// store is asked.
	placement, safePoint, probe bool
	// details is nil in a question for a timestamp, as most are.
	*details
	// step is the room for one step of the question: most have one at a time.
	step questionStep
}

// details are what only other questions than those for timestamps have.
type details struct {
	query ports.Query
	// to is the store that is probed; forwarded: through another one.
	forwarded bool
	to        ports.Endpoint
	admin     *ports.AdminRequest
	// delayed: admin was held back once.
	delayed bool
	// What is answered.
	regions []ports.Region
	buckets []*ports.Buckets
	stores  []ports.Store
	// collected belongs to a safe point; see [ports.SafePointSource].
	collected bool
	answer    *ports.AdminReply
}

// ask begins a question of a client; without a sign of PD it is refused at its deadline.
func (n *Network) ask(q *question, kind questionKind) {
	switch {
	case q.client.closed:
		n.refuse(q, n.Now(), ports.CauseClosed)
		return
	case q.deadline <= n.Now():
		n.refuse(q, n.Now(), ports.CauseTimeout)
		return
	}
	q.client.pdThere = max(q.client.pdThere, n.Now()+n.pdTravel())
	n.planQuestion(q, q.client.pdThere, kind)
}

func (n *Network) planQuestion(q *question, at ports.Instant, kind questionKind) *questionStep {
	q.uses++
	h := &q.step
	if h.question != nil {
		h = &questionStep{}
	}
	h.question, h.kind, h.cause = q, kind, ports.CauseNone
	n.Add(max(at, n.Now()), h)
	return h
}

// refuse lets a question end without an answer, unless it has one by then.
func (n *Network) refuse(q *question, at ports.Instant, cause ports.CauseKind) {
	if at == ports.Never {
		return
	}
	n.planQuestion(q, at, answerTold).cause = cause
}

// tell sends an answer; one that comes too late is a refusal at the deadline.
func (n *Network) tell(q *question, at ports.Instant) {
	if at > q.deadline {
		n.refuse(q, q.deadline, ports.CauseTimeout)
		return
	}
	n.planQuestion(q, at, answerTold)
}

// reachable reports whether PD takes a question, and otherwise sees to its refusal.
func (n *Network) reachable(q *question) bool {
	switch cause := n.PD.Down(); cause {
	case ports.CauseNone:
		return true
	case ports.CauseTimeout:
		n.refuse(q, q.deadline, cause)
	default:
		n.refuse(q, min(q.deadline, n.Now()+n.pdTravel()), cause)
	}
	return false
}

func (n *Network) onTimestampAsked(q *question) {
	if !n.reachable(q) {
		return
	}
	q.ts = n.PD.Allocate()
	delay := n.pdTravel()
	if !n.Faultless() && n.Fault(choose.SiteOracleSlow, choose.FaultOracleSlow) {
		delay += kernel.SlowTime / 4 * ports.Instant(1+n.Choose(choose.SiteOutage, 8))
	}
	// Timestamps come back in the order in which they were asked for.
	at := max(q.client.pdBack, n.Now()+delay)
	q.client.pdBack = at
	n.tell(q, at)
}

func (n *Network) onAsked(q *question) {
	if !n.reachable(q) {
		return
	}
	switch {
	case q.admin != nil:
		n.onAdministered(q)
		return
	case q.safePoint:
		n.onSafePointAsked(q)
		return
	}
	answer, found := n.PD.Answer(&q.query)
	if !found {
		n.refuse(q, n.Now()+n.pdTravel(), ports.CauseNotFound)
		return
	}
	q.regions, q.buckets, q.stores = answer.Regions, answer.Buckets, answer.Stores
	n.tell(q, n.Now()+n.pdTravel())
}

// onTold brings an answer to its client, a refusal if it has a cause.
func (n *Network) onTold(q *question, cause ports.CauseKind) {
	var ev ports.Event
	ev.Tok, ev.Now = q.tok, n.Now()
	if q.details == nil && cause == ports.CauseNone {
		ev.Kind, ev.TS = ports.EventTimestamp, q.ts
		q.client.inGroup(&ev)
		n.Note(kernel.NoteTimestamp, uint64(q.client.id), 0, uint64(q.ts))
	} else {
		n.fillTold(&ev, q, cause)
	}
	asked := q.client.asked
	last := len(asked) - 1
	asked[q.place] = asked[last]
	asked[q.place].place = q.place
	asked[last] = nil
	q.client.asked = asked[:last]
	if q.lookup() {
		q.client.lookups--
	}
	q.place = -1
	q.uses--
	if !q.client.crashed {
		n.post(q.client, q.sink, &ev)
	}
}

// fillTold fills in an event that brings something else than a timestamp.
func (n *Network) fillTold(ev *ports.Event, q *question, cause ports.CauseKind) {
	ev.Cause = causeOf(cause)
	client := uint64(q.client.id)
	switch {
	case q.probe:
		ev.Kind = ports.EventProbed
		if !q.client.crashed && !q.forwarded {
			n.Monitor.Probed(q.client, q.to, cause)
		}
		n.Note(kernel.NoteProbed, client, uint64(cause), 0)
	case cause != ports.CauseNone:
		ev.Kind = ports.EventRefused
		n.Note(kernel.NoteRefused, client, uint64(cause), 0)
	case q.safePoint:
		ev.Kind, ev.TS, ev.Collected = ports.EventPlaced, q.ts, q.collected
		n.Note(kernel.NotePlaced, client, 0, uint64(q.ts))
	default:
		ev.Kind, ev.Regions, ev.Stores, ev.Admin = ports.EventPlaced, q.regions, q.stores, q.answer
		ev.Buckets = q.buckets
		n.Note(kernel.NotePlaced, client, uint64(len(q.regions)), uint64(len(q.stores)))
	}
	if q.placement && q.query.Kind == ports.QueryStore && (len(ev.Stores) == 0 || ev.Stores[0].Address == "") {
		q.client.unlocated[q.query.Store] = n.Now()
	}
}

// questionStep is the next thing that happens to a question: it reaches PD, or its answer the client.
type questionStep struct {
	question *question
	kind     questionKind
	// cause is why there is no answer.
	cause ports.CauseKind
}

type questionKind uint8

const (
	timestampAsked questionKind = iota
	placementAsked
	answerTold
)

// Happen implements [kernel.Event].
func (h *questionStep) Happen() {
	q, kind, cause := h.question, h.kind, h.cause
	h.question = nil // the next step can have its room
	n := q.client.network
	if q.place >= 0 {
		switch kind {
		case timestampAsked:
			n.onTimestampAsked(q)
		case placementAsked:
			n.onAsked(q)
		default:
			n.onTold(q, cause)
		}
	}
	q.uses--
	if q.uses == 0 {
		*q = question{}
		n.questions.Give(q)
	}
}

// onAdministered lets PD do what it is asked to; its answer may still be lost.
func (n *Network) onAdministered(q *question) {
	// The calls without GC states form sequences, between which those of other clients can pass.
	if q.admin.Kind.ServiceGC() && !q.delayed && n.Fault(choose.SiteOracleSlow, choose.FaultOracleSlow) {
		q.delayed = true
		n.planQuestion(q, min(q.deadline, n.Now()+kernel.SlowTime*ports.Instant(1+n.Choose(choose.SiteOutage, 12))),
			placementAsked)
		return
	}
	if !n.PD.Implements(q.admin.Kind) {
		n.refuse(q, min(q.deadline, n.Now()+n.pdTravel()), ports.CauseUnimplemented)
		return
	}
	q.answer = n.PD.Administer(q.admin)
	n.Note(kernel.NoteAdmin, uint64(q.admin.Kind), uint64(q.answer.Refusal), uint64(q.admin.TS))
	n.tell(q, n.Now()+n.pdTravel())
}

// onSafePointAsked answers with the safe point that holds for the client.
func (n *Network) onSafePointAsked(q *question) {
	q.ts, q.collected = n.PD.SafePoint(q.client.keyspace)
	n.tell(q, n.Now()+n.pdTravel())
}

func (n *Network) pdTravel() ports.Instant {
	return kernel.TravelTime * ports.Instant(1+n.Chooser.Choose(choose.SiteOracleDelay, 16))
}
