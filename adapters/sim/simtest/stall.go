package simtest

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// stallTimes returns the durations of stalls.
func stallTimes() []time.Duration {
	const ms = time.Millisecond
	return []time.Duration{10 * ms, 100 * ms, 600 * ms, 2 * time.Second, 8 * time.Second, 30 * time.Second}
}

// maybeStall may let the goroutine of a call stand still. Its client keeps working.
func (f *appFaults) maybeStall(c *call, at opportunity) {
	const ms = time.Millisecond
	durations := stallTimes()
	if left := c.untilDeadline(); !c.ended && left > 20*ms && left < 30*time.Second {
		// A call that succeeds late shows more than one that fails, which a cut-off also brings about.
		late := (left * 3 / 4).Truncate(ms)
		durations[3], durations[4] = late, late
	}
	d, strikes := draw(f, at, durations...)
	if strikes {
		f.count(sim.FaultStall, "%s stands still for %v %s its %s", c.actor.lane, d, at.point, c.op)
		until := f.lasts(d)
		f.standstillEnd = max(f.standstillEnd, until)
		f.stand(c.actor, until)
	}
}

// stand blocks the running actor until the given time, or until its process is killed.
func (f *appFaults) stand(a *actor, until ports.Instant) {
	w := f.w
	if until <= w.sim.Now() {
		return
	}
	w.sim.After(until, func() { w.sched.schedule(a, until) })
	for w.sim.Now() < until && !a.killed() {
		w.sched.suspend(a)
	}
}

// suspension stops a client for longer than the GC life time. Its connections break, its timers wait, and its callers
// stand still at their next call.
type suspension struct {
	// collected is the end of the round of GC.
	collected ports.Instant
	// boundaries counts the starts and ends of other clients' calls.
	boundaries int
}

const (
	// suspensionMargin separates a suspension's start and end from the data that GC keeps and from GC's end.
	suspensionMargin = 20 * time.Second
	// maxSuspendedLife is the longest GC life time that a suspension outlasts.
	maxSuspendedLife = 25 * time.Hour
	// maxBystanderBoundaries limits the work of the other clients. One that polls all the time would cost more than the
	// rest of the test, so it is suspended too, and resumes first.
	maxBystanderBoundaries = 600
)

// maybeSuspend may suspend the client of a call, or another one that is in use.
func (f *appFaults) maybeSuspend(c *call, at opportunity) {
	life := f.network.PD.GCLife()
	if f.suspension != nil || !f.classes.Has(sim.FaultSuspension) || life > maxSuspendedLife {
		return
	}
	candidates := []*client{c.client}
	for _, other := range f.w.clients {
		if other != c.client && other.used && (other.process == nil || other.process.running()) {
			candidates = append(candidates, other)
			if other.watches { // a watch is a single call, so it offers no opportunities of its own
				candidates, at.rate = append(candidates, other, other), max(at.rate, 2*suspensionAtCall)
			}
		}
	}
	drawDelayed(f, at, candidates, func(victim *client) {
		if f.suspension != nil {
			return
		}
		round := f.w.sim.Now().Add(life + suspensionMargin)
		f.suspension = &suspension{collected: f.network.PD.CollectAt(round)}
		f.w.sim.After(round, f.resolveOldLocks)
		f.suspend(victim, f.suspension.collected.Add(suspensionMargin))
	})
}

// resolveOldLocks resolves the locks below the txn safe point, as a GC worker does. They would hold back the GC safe
// point.
func (f *appFaults) resolveOldLocks() {
	w := f.w
	safePoint := f.network.PD.State(ports.NullKeyspace).TxnSafePoint
	if safePoint == 0 || len(w.sim.Locks()) == 0 {
		return
	}
	w.sched.spawn(func() {
		_, _ = w.Client("gc").Admin().ResolveLocks(w.ctx, ports.KeyRange{}, safePoint-1) // GC stays below remaining locks
	})
	w.sched.settle()
}

func (f *appFaults) suspend(c *client, until ports.Instant) {
	d := until.Sub(f.w.sim.Now())
	f.countFor("", sim.FaultSuspension, "%s is suspended for %v, while GC runs", c.name, d.Round(time.Second))
	c.suspendedUntil = until
	f.standstillEnd = max(f.standstillEnd, until)
	f.lasts(d + recoveryTime)
	c.uplink.Cut()
	c.uplink.HoldTimers(until)
	f.w.sim.After(until, c.uplink.Restore)
}

// awaitResumption blocks the goroutine of a call while its client is suspended.
func (f *appFaults) awaitResumption(c *call) {
	s := f.suspension
	if s == nil {
		return
	}
	s.boundaries++
	if s.boundaries > maxBystanderBoundaries && c.client.suspendedUntil == 0 && f.w.sim.Now() < s.collected {
		f.suspend(c.client, s.collected)
	}
	f.stand(c.actor, c.client.suspendedUntil)
}
