package drive

import (
	"slices"

	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// slotClaims are an operation's waits for slots (see [storeSlots]). Only the operation's runner
// accesses them.
type slotClaims struct {
	// claims are the waits whose result the state machine has not received yet.
	claims []*slotClaim
	// granted is the claim whose slot the current step may use, or nil.
	granted *slotClaim
	// continues means that a store has already served the caller, whom callerID identifies; see [servedCallers].
	continues bool
	callerID  int64
}

// sentRequest is a request in flight that occupies a slot.
type sentRequest struct {
	limit.Request
	slots *storeSlots
	gen   uint32
}

// claimSlot performs a lookup that claims a slot.
func (o *operation) claimSlot(e *sm.Effect, claim *limit.SlotClaim) {
	c := &slotClaim{slots: o.driver.slotsOf(e.Ask.Store), op: o, tok: e.Tok}
	c.Ticket = limit.Ticket{SlotClaim: *claim, Expiry: e.At, Continues: o.continues, Owner: c}
	o.claims = append(o.claims, c)
	o.enterClaim(c, o.now)
}

// enterClaim asks for a claim's slot, and records the start of the wait if none is free.
func (o *operation) enterClaim(c *slotClaim, now ports.Instant) {
	if c.slots.enter(now, c) && o.observed {
		o.inFlight = append(o.inFlight,
			activity{gen: c.tok.Gen, kind: backoffActivity, startedAt: now, reason: limit.SlotPause})
	}
}

// handleTell passes a Tell event to the state machine, as handle does. If the event is the result of a slot claim, the
// claim's current state decides what the machine gets, because the claim may have been suspended since the event was
// posted.
func (o *operation) handleTell(ev *ports.Event) {
	i := slices.IndexFunc(o.claims, func(c *slotClaim) bool { return c.tok == ev.Tok })
	if i < 0 {
		o.handle(ev)
		return
	}
	c := o.claims[i]
	switch state, cause := c.slots.stateOf(ev.Now, c); state {
	case limit.TicketIdle, limit.TicketWaiting:
		return
	case limit.TicketExpired:
		ev.Cause = cause
	case limit.TicketGranted:
		o.granted = c
		defer o.freeGrantedSlot()
	}
	o.claims = slices.Delete(o.claims, i, i+1)
	o.handle(ev)
}

// occupySlot records a request with its store's gate, if it counts. It gets the granted slot if that was claimed for
// it.
func (o *operation) occupySlot(send *sm.Effect) {
	r := sentRequest{gen: send.Tok.Gen}
	var claim *limit.Ticket
	switch c := o.granted; {
	case c != nil && send.Tok.Addr == c.tok.Addr && send.To.Store == c.slots.store:
		r.slots, claim, o.granted = c.slots, &c.Ticket, nil
	case send.Counts && !o.env.Knobs.NoWindows:
		r.slots = o.driver.slotsOf(send.To.Store)
	default:
		return
	}
	r.Verb, r.Region, r.Priority, r.Budget = send.Request.Verb(), send.Header.Region.ID, send.Header.Priority, send.Budget
	r.First = claim == nil && !send.Header.IsRetry
	r.Deferrable = send.Deferrable
	r.slots.send(o.now, &r.Request, claim)
	o.mu.Lock()
	o.sent = append(o.sent, r)
	o.mu.Unlock()
}

// freeSlot frees the slot of the request that has ended with the result, if it has one. The caller must notify the
// returned claims.
func (o *operation) freeSlot(result *ports.Event) []*limit.Ticket {
	o.mu.Lock()
	for i := range o.sent {
		if o.sent[i].gen == result.Tok.Gen {
			r, last := o.sent[i], len(o.sent)-1
			o.sent[i], o.sent = o.sent[last], o.sent[:last]
			o.mu.Unlock()
			return r.slots.finish(&r.Request, result)
		}
	}
	o.mu.Unlock()
	return nil
}

func (o *operation) freeGrantedSlot() {
	o.env.DropSlot()
	if c := o.granted; c != nil {
		o.granted = nil
		c.slots.withdraw(c)
	}
}

// suspendClaims withdraws the claims while nothing steps the operation. Otherwise their slots would stay unused while
// the caller handles an intermediate result, and a call that it makes meanwhile could wait for them forever.
func (o *operation) suspendClaims() {
	for _, c := range slices.Backward(o.claims) { // later claims first, so that they are not granted the freed slots
		c.slots.withdraw(c)
	}
}

// reportSlotWaits ends the waits of the suspended claims, so that the caller's own time does not count as a pause.
func (o *operation) reportSlotWaits() {
	for _, c := range o.claims {
		o.finishActivity(&ports.Event{Kind: ports.EventTell, Tok: c.tok, Now: o.driver.Now()})
	}
}

// resumeClaims undoes suspendClaims.
func (o *operation) resumeClaims() {
	for _, c := range o.claims {
		o.enterClaim(c, o.driver.Now())
	}
}

// dropClaims withdraws the claims of an operation that has ended.
func (o *operation) dropClaims() {
	o.suspendClaims()
	o.claims, o.continues, o.callerID = nil, false, 0
}

// isResult reports whether an event ends a request to a store.
func isResult(kind ports.EventKind) bool {
	return kind == ports.EventReply || kind == ports.EventLost || kind == ports.EventUnsent
}
