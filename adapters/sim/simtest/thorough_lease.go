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
	// resumed is nil unless the goroutines are stopped.
	resumed chan struct{}
}

func (p pacer) OnLease(ctx context.Context, expires func() ports.Timestamp) (awaitResumption func()) {
	if !p.w.mode.thorough {
		return func() {}
	}
	l := &heldLease{s: p.s, holder: p.w.sched.caller(), ctx: ctx, expires: expires}
	p.s.leases = append(p.s.leases, l)
	return l.awaitResumption
}

func (p pacer) OnLeaseWait() {
	if a := p.operator(); a != nil && p.w.mode.thorough {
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

// timeLeft returns the time until the lease's record expires, or 0 if its holder has given it up.
func (l *heldLease) timeLeft() time.Duration {
	if l.ctx.Err() != nil && !l.holder.killed() {
		return 0
	}
	return time.Duration(l.expires().Physical()-l.s.w.faults.network.PD.Physical()+1) * time.Millisecond
}

func (l *heldLease) pause() {
	if l.resumed == nil && l.ctx.Err() == nil {
		l.s.w.sim.Logf("## the renewals of %s's lease are paused", l.holder.lane)
		l.resumed = make(chan struct{})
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
