package run

import (
	"time"

	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// slotWait is a claim for a slot.
type slotWait struct {
	limit.SlotClaim
	env   *sm.Env
	tok   ports.Tok
	store ports.StoreID
	// claimedAt is the time of this claim. Since is that of the call's first one.
	claimedAt ports.Instant
	// windowed means that the claim's lane had a window at the last step, and yields that newer claims may overtake it.
	windowed, yields bool
	// dueAt is when the claim should have been granted, and why is the reason. why is empty if it is not due yet.
	dueAt ports.Instant
	why   string
}

// The reasons why a claim is due.
const (
	overtaken = "a later request was sent"
	hasRoom   = "the store has room"
)

// laneState describes a client's reads, or its writes, at one store.
type laneState struct {
	inFlight int
	// slowest is the longest latency so far, and endedAt the time of the last result.
	slowest time.Duration
	endedAt ports.Instant
	// behindUntil is the time until which old claims may yield, because one may have run out of time.
	behindUntil ports.Instant
}

// maxRest is how long a rejected request may keep its slot of a window, with the time to the next tick.
const maxRest = 260 * time.Millisecond

func (c *slotChecker) lane(store ports.StoreID, lane sm.Lane) *laneState {
	if c.lanes[store] == nil {
		c.lanes[store] = new([sm.Lanes]laneState)
	}
	return &c.lanes[store][lane]
}

// precedes reports whether the claim must be granted before a newer one.
func (w *slotWait) precedes(newer *slotWait) bool {
	high := newer.Priority == ports.PriorityHigh
	switch {
	case w.store != newer.store, w.yields:
		return false
	case w.windowed && (w.Lane != newer.Lane || newer.Long || newer.Urgent && high): // these bypass its window
		return false
	case w.Urgent != newer.Urgent:
		return w.Urgent
	}
	return w.Priority == newer.Priority || w.Priority == ports.PriorityHigh || newer.Priority == ports.PriorityLow
}

// onGranted checks the step in which claim i is granted.
func (c *slotChecker) onGranted(i int, out *sm.Effects) {
	granted, now := &c.waits[i], c.trial.world.Now()
	for j := range c.waits[:i] {
		// A claim made at this instant does not count as overtaken: the slot may have been granted between the claim's expiry
		// and its renewal.
		if w := &c.waits[j]; w.precedes(granted) && w.why != overtaken && w.claimedAt < now {
			w.dueAt, w.why = now, overtaken
		}
	}
	for j := range out.List {
		e := &out.List[j]
		if e.Kind == sm.EffectSend && e.Tok.Addr == granted.tok.Addr && c.exempt(e.Header, e.Request) {
			c.trial.failf(verdict.Exempt, "%s has waited at the store limit", e.Request.Verb().Command().Name)
		}
	}
}

// isLate reports whether a claim has less time left than its requests may take, so that it need not be sent.
func (c *slotChecker) isLate(w *slotWait, now ports.Instant) bool {
	return w.Until.Sub(now) <= max(c.lane(w.store, w.Lane).slowest*time.Duration(1+w.FollowUps), time.Millisecond)
}

// hasRoomFor reports whether a slot is certainly free. A window has at least one.
func (c *slotChecker) hasRoomFor(w *slotWait, now ports.Instant) bool {
	lane := c.lane(w.store, w.Lane)
	return c.inFlight[w.store] < c.limit && (!w.windowed || lane.inFlight == 0 && now.Sub(lane.endedAt) > maxRest)
}

// noteOverload marks the claims that have a window, and those that may yield. After a claim has run out of time, the
// others of its lane may yield for the length of its timeout, once they have waited for a 32nd of their own.
func (c *slotChecker) noteOverload(env *sm.Env, now ports.Instant) {
	for i := range c.waits {
		if w := &c.waits[i]; c.isLate(w, now) {
			lane := c.lane(w.store, w.Lane)
			lane.behindUntil = max(lane.behindUntil, w.Until.Add(w.Until.Sub(w.Since)))
		}
	}
	for i := range c.waits {
		w := &c.waits[i]
		w.windowed = env.Windows[w.store][w.Lane].Active
		w.yields = w.yields || now < c.lane(w.store, w.Lane).behindUntil && now.Sub(w.Since) > w.Until.Sub(w.Since)/32
	}
}

// checkOverdue reports the claims that were due at an earlier instant. Within one instant, operations are stepped in
// any order.
func (c *slotChecker) checkOverdue(env *sm.Env) {
	now := c.trial.world.Now()
	c.noteOverload(env, now)
	for i := range c.waits {
		w := &c.waits[i]
		switch {
		case c.isLate(w, now):
		case w.why == hasRoom && !c.hasRoomFor(w, now):
			w.why = ""
		case w.why == "" && c.hasRoomFor(w, now):
			w.dueAt, w.why = now, hasRoom
		case w.why != "" && now.Sub(w.dueAt) > time.Millisecond:
			c.trial.lapsef(verdict.SlotOrder, "a request still waits for store %d, although %s", w.store, w.why)
			w.dueAt = now
		}
	}
}
