package hostnet

import (
	"sync"
	"time"
)

// signal is a condition variable whose wait has a deadline. The mutex of its owner guards it.
type signal struct{ waiters chan struct{} }

// notify ends all waits.
func (s *signal) notify() {
	if s.waiters != nil {
		close(s.waiters)
		s.waiters = nil
	}
}

// wait unlocks mu until notify is called or the deadline passes. A zero deadline never passes.
func (s *signal) wait(mu *sync.Mutex, deadline time.Time) {
	if s.waiters == nil {
		s.waiters = make(chan struct{})
	}
	notified := s.waiters
	mu.Unlock()
	defer mu.Lock()
	if deadline.IsZero() {
		<-notified
		return
	}
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-notified:
	case <-timer.C:
	}
}

func hasPassed(deadline time.Time) bool { return !deadline.IsZero() && !time.Now().Before(deadline) }

func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// earliest returns the first of two deadlines. A zero deadline never passes.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
