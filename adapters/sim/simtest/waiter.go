package simtest

import "context"

// waiter blocks an actor until the driver wakes it.
type waiter struct {
	sched *scheduler
	actor *actor
	woken bool
}

// Wait implements [drive.Waiter]. The caller must have called enter, and holds the turn again when Wait returns.
func (w *waiter) Wait(ctx context.Context) {
	s := w.sched
	if !w.woken && ctx.Err() == nil {
		a := s.caller()
		s.mu.Lock()
		a.waiting = true
		s.mu.Unlock()
		w.actor = a
		select {
		case <-a.granted:
			s.exitIfClosing()
		case <-ctx.Done():
			s.mu.Lock()
			granted := !a.waiting // the grant raced with the cancellation
			a.waiting = false
			s.mu.Unlock()
			if granted {
				<-a.granted
			}
			s.enter()
		}
		w.actor = nil
	}
	w.woken = false
}

// Wake implements [drive.Waiter].
func (w *waiter) Wake() {
	w.woken = true
	if w.actor != nil {
		w.sched.schedule(w.actor, w.sched.world.Now())
	}
}
