package drive

import (
	"sync"

	"github.com/tikvx/tikvx/core/limit"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// storeSlots runs the [limit.Gate] of one store. Safe for concurrent use. Events are posted, timers are armed and lines
// are logged only after mu is released.
type storeSlots struct {
	driver *Driver
	store  ports.StoreID

	mu   sync.Mutex
	gate *limit.Gate
	// published is the state of the gate's windows that machines see.
	published [sm.Lanes]sm.Window
	// alarm is the time of the earliest armed timer, or 0 if none is armed. All claims share the timer, because timers
	// cannot be cancelled and most claims are granted long before they expire.
	alarm ports.Instant
}

// slotClaim is an operation's claim for a slot. slots.mu guards the Ticket.
type slotClaim struct {
	limit.Ticket
	slots *storeSlots
	op    *operation
	tok   ports.Tok
}

// enter grants an idle claim or makes it wait, and reports whether it waits.
func (s *storeSlots) enter(now ports.Instant, c *slotClaim) (waits bool) {
	s.mu.Lock()
	if c.State() != limit.TicketIdle {
		s.mu.Unlock()
		return false
	}
	s.gate.Enter(now, &c.Ticket)
	waits = c.State() == limit.TicketWaiting
	notify(s.unlock(now)...)
	if !waits {
		notify(&c.Ticket)
	}
	return waits
}

// withdraw stops a claim's wait, or gives back the slot that it was granted.
func (s *storeSlots) withdraw(c *slotClaim) {
	now := s.driver.Now()
	s.mu.Lock()
	s.gate.Withdraw(now, &c.Ticket)
	notify(s.unlock(now)...)
}

// stateOf returns a claim's state, and the cause of its failure if it has expired.
func (s *storeSlots) stateOf(now ports.Instant, c *slotClaim) (limit.TicketState, ports.Cause) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return c.State(), s.gate.ExpiryCause(now, &c.Ticket)
}

// idle reports whether the slots are certainly unused. It does not wait for s.mu, whose holder may be publishing.
func (s *storeSlots) idle() bool {
	if !s.mu.TryLock() {
		return false
	}
	defer s.mu.Unlock()
	return s.gate.Idle()
}

// send records a request that is about to be submitted. c is its granted claim, or nil.
func (s *storeSlots) send(now ports.Instant, r *limit.Request, c *limit.Ticket) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.gate.Send(now, r, c)
}

// finish frees the slot of a request. The caller must notify the returned claims.
func (s *storeSlots) finish(r *limit.Request, result *ports.Event) []*limit.Ticket {
	s.mu.Lock()
	s.gate.Finish(r, result)
	return s.unlock(result.Now)
}

// Post implements [ports.Sink] for the timer.
func (s *storeSlots) Post(ports.Event) {
	if s.driver.aborted.Load() {
		return
	}
	now := s.driver.Now()
	s.mu.Lock()
	if s.alarm <= now {
		s.alarm = 0
	}
	expired := s.gate.Tick(now)
	notify(append(expired, s.unlock(now)...)...)
}

// unlock carries out the gate's decisions and releases s.mu. It returns the claims that were granted.
func (s *storeSlots) unlock(now ports.Instant) (granted []*limit.Ticket) {
	for c := s.gate.Next(now); c != nil; c = s.gate.Next(now) {
		granted = append(granted, c)
	}
	before, windows := s.published, s.gate.Windows(now)
	if windows != before {
		s.published = windows
		s.driver.gates.publish(s.store, windows)
	}
	due := max(s.gate.Due(), now)
	arm := due != ports.Never && (s.alarm == 0 || due < s.alarm)
	if arm {
		s.alarm = due
	}
	s.mu.Unlock()
	if arm {
		s.driver.cfg.Timers.Arm(due, ports.Tok{}, s)
	}
	if windows != before && s.driver.cfg.Logger != nil {
		s.logChange(before, windows)
	}
	return granted
}

// logChange logs the beginning and the end of an overload.
func (s *storeSlots) logChange(before, after [sm.Lanes]sm.Window) {
	for lane := range sm.Lanes {
		switch log := s.driver.cfg.Logger; {
		case after[lane].Active == before[lane].Active:
		case after[lane].Active:
			log.Warn("a store is overloaded; requests wait in the client", "store", uint64(s.store), "kind", lane.String())
		default:
			log.Info("a store is no longer overloaded", "store", uint64(s.store), "kind", lane.String())
		}
	}
}

// notify makes the operations look at the states of their claims.
func notify(claims ...*limit.Ticket) {
	for _, claim := range claims {
		c := claim.Owner.(*slotClaim)
		c.op.Post(ports.Event{Kind: ports.EventTell, Tok: c.tok})
	}
}
