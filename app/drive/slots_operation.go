package drive

import (
	"slices"

	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// slotClaims are an operation's waits for room under the store limit (see [storeSlots]). Only the operation's runner
// accesses them.
type slotClaims struct {
	// claims are the waits whose result the state machine has not received yet.
	claims []*slotClaim
	// granted is the claim whose slot the current step may use, or nil.
	granted *slotClaim
}

// claimSlot performs a lookup that claims a slot.
func (o *operation) claimSlot(e *sm.Effect, claim *limit.SlotClaim) {
	c := &slotClaim{op: o, tok: e.Tok, store: e.Ask.Store, priority: claim.Priority, since: claim.Since, deadline: e.At}
	o.claims = append(o.claims, c)
	o.enterClaim(c, o.now)
}

// enterClaim asks for a claim's slot, and records the start of the wait if none is free.
func (o *operation) enterClaim(c *slotClaim, now ports.Instant) {
	if o.driver.slots.enter(c) && o.observed {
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
	switch c := o.claims[i]; o.driver.slots.stateOf(c) {
	case claimSuspended, claimWaiting:
		return
	case claimExpired:
		ev.Cause = o.driver.slots.expiryCause(c.store, ev.Now)
	case claimGranted:
		o.granted = c
		defer o.freeGrantedSlot()
	}
	o.claims = slices.Delete(o.claims, i, i+1)
	o.handle(ev)
}

// useGrantedSlot gives the granted slot to a request if it was claimed for that request.
func (o *operation) useGrantedSlot(send *sm.Effect) {
	if c := o.granted; send.Tok.Addr == c.tok.Addr && send.To.Store == c.store {
		o.granted = nil
		o.driver.slots.occupy(c, send.Tok)
	}
}

func (o *operation) freeGrantedSlot() {
	o.env.DropSlot()
	if c := o.granted; c != nil {
		o.granted = nil
		o.driver.slots.suspend(c)
	}
}

// suspendClaims withdraws the claims while nothing steps the operation. Otherwise their slots would stay unused while
// the caller handles an intermediate result, and a call that it makes meanwhile could wait for them forever.
func (o *operation) suspendClaims() {
	for _, c := range slices.Backward(o.claims) { // later claims first, so that they are not granted the freed slots
		o.driver.slots.suspend(c)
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
	o.claims = nil
}

// isResult reports whether an event ends a request to a store.
func isResult(kind ports.EventKind) bool {
	return kind == ports.EventReply || kind == ports.EventLost || kind == ports.EventUnsent
}
