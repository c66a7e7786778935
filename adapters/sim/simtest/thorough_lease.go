package simtest

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// heldLease is a lease whose goroutines a pause can stop, like those of a paused process. They resume in a move of
// their own, because such a process can act before it notices that its lease is lost.
type heldLease struct {
	s      *stepper
	holder *actor
	// ctx ends with the lease, and expires returns the expiry that its holder has last written.
	ctx     context.Context
	expires func() ports.Timestamp
	// margin is how long before that expiry the holder gives up.
	margin time.Duration
	// resumed is nil unless the goroutines are stopped.
	resumed   chan struct{}
	wasPaused bool
}

func (p pacer) OnLease(ctx context.Context, expires func() ports.Timestamp, margin time.Duration) func() {
	p.w.search.triggers |= onExpiring
	if !p.w.mode.thorough {
		p.w.search.limits.add(limitLeases)
	}
	if !p.w.mode.pauses() {
		return func() {}
	}
	l := &heldLease{s: p.s, holder: p.w.sched.caller(), ctx: ctx, expires: expires, margin: margin}
	p.s.leases = append(p.s.leases, l)
	return l.awaitResumption
}

func (p pacer) OnLeaseWait() {
	if a := p.operator(); a != nil && p.w.mode.pauses() {
		a.pace.rounds.awaitsLease = true
	}
}

// awaitResumption blocks a goroutine of the lease while that is paused.
func (l *heldLease) awaitResumption() {
	w := l.s.w
	w.sched.awaitTurn(0)
	resumed := l.resumed
	if resumed == nil {
		return
	}
	select {
	case <-resumed:
	case <-l.ctx.Done():
	case <-w.ctx.Done():
	}
	w.sched.awaitTurn(0)
}

func (l *heldLease) paused() bool { return l.resumed != nil && l.ctx.Err() == nil }

// timesLeft returns the times until the lease's record expires without renewals, and in a thorough search also
// until its holder gives up.
func (l *heldLease) timesLeft() []time.Duration {
	switch left, ended := l.s.timeUntil(l.expires()), l.ctx.Err() != nil; {
	case left <= 0, ended && !l.holder.killed() && !l.wasPaused:
		return nil
	case ended, left <= l.margin, !l.s.w.mode.thorough:
		return []time.Duration{left}
	default:
		return []time.Duration{left, left - l.margin}
	}
}

func (l *heldLease) pause() {
	if l.resumed == nil && l.ctx.Err() == nil {
		l.s.w.sim.Logf("## the renewals of %s's lease are paused", l.holder.lane)
		l.resumed, l.wasPaused = make(chan struct{}), true
	}
}

func (l *heldLease) resume() {
	l.s.w.sim.Logf("## the pause of %s's lease ends", l.holder.lane)
	resumed := l.resumed
	l.resumed = nil
	close(resumed)
	l.s.onOtherMove()
}

// leaseMoves returns a move for each paused lease.
func (s *stepper) leaseMoves() (moves []func()) {
	for _, l := range s.leases {
		if l.paused() {
			moves = append(moves, l.resume)
		}
	}
	return moves
}

// resumeLeases ends the pauses of all leases, since the tasks may be waiting for that.
func (s *stepper) resumeLeases() {
	for _, resume := range s.leaseMoves() {
		resume()
	}
}
