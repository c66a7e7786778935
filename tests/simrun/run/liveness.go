package run

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

const (
	// faultPeriod is how long most scenarios inject faults. usualTime is the time in which their calls and tasks usually
	// finish afterwards.
	faultPeriod = 5 * time.Second
	usualTime   = time.Minute
	// generous is the factor between a usual time and the bound of [verdict.Liveness].
	generous = 10
)

// bound returns the time by which something must have finished that begins now, and usually takes the given time. A
// request that a fault has dropped counts as a fault until its timeout.
func (t *trial) bound(usual time.Duration) ports.Instant {
	return max(t.world.Now(), t.observer.faultsEnd).Add(generous * usual)
}

// runUntil processes events until done returns true or the time end is reached. It reports whether done returned true.
// done may be nil.
func (t *trial) runUntil(end ports.Instant, done func() bool) bool {
	return t.world.Run(end, func() bool {
		if t.afterStep != nil {
			t.afterStep()
		}
		return done != nil && done()
	})
}

func (t *trial) runFor(d time.Duration) { t.runUntil(t.world.Now().Add(d), nil) }

// await processes events until done returns true, and reports whether it did so within the bound.
func (t *trial) await(what string, usual time.Duration, done func() bool) bool {
	began := t.world.Now()
	if !t.runUntil(t.bound(usual), done) {
		t.failf(verdict.Liveness, "%s: no end after %v", what, t.world.Now().Sub(began))
		return false
	}
	t.checkTime(what, began, usual)
	return true
}

// must makes a call that has to succeed within the bound, and reports whether it did.
func (t *trial) must(what string, usual time.Duration, call func(context.Context) error) bool {
	began := t.world.Now()
	ctx, cancel := embed.Context(t.world, t.bound(usual).Sub(began))
	defer cancel()
	if err := call(ctx); err != nil {
		t.failf(verdict.Liveness, "%s has failed: %v", what, err)
		return false
	}
	t.checkTime(what, began, usual)
	return true
}

func (t *trial) checkTime(what string, began ports.Instant, usual time.Duration) {
	if took := t.world.Now().Sub(began); took > usual {
		t.lapsef(verdict.Slow, "%s: %v instead of at most %v", what, took, usual)
	}
}

// spawn starts a task that must return.
func (t *trial) spawn(name string, f func(*sim.Task)) *sim.Task {
	t.running++
	return t.world.Go(name, func(task *sim.Task) {
		f(task)
		t.running--
	})
}

// crash ends a client's process, and the spawned tasks that use it.
func (t *trial) crash(process *sim.Client, tasks ...*sim.Task) {
	process.Crash()
	for _, task := range tasks {
		if !task.Done() {
			task.Abandon()
			t.running--
		}
	}
}

// repeat spawns a task that calls step until the faults end.
func (t *trial) repeat(name string, step func(*sim.Task)) *sim.Task {
	return t.spawn(name, func(task *sim.Task) {
		for !t.stopped {
			step(task)
		}
	})
}

// endFaults heals the cluster, and stops the tasks of repeat.
func (t *trial) endFaults() {
	t.stopped = true
	t.world.Heal()
}

func (t *trial) idle() bool { return t.running == 0 }

// awaitTasks waits for the spawned tasks, and reports whether they have returned within the bound.
func (t *trial) awaitTasks(usual time.Duration) bool { return t.await("the tasks", usual, t.idle) }

// do runs f in a task, and reports whether it has returned within the bound.
func (t *trial) do(name string, usual time.Duration, f func(*sim.Task)) bool {
	return t.await(name, usual, t.world.Go(name, f).Done)
}

// runPhases runs setUp and the tasks that it spawns under faults, and then audit on the healed cluster.
func (t *trial) runPhases(setUp, audit func(*sim.Task)) {
	t.spawn("setup", setUp)
	t.runUntil(t.world.Now().Add(faultPeriod), t.idle)
	if t.endFaults(); t.awaitTasks(usualTime) {
		t.do("audit", usualTime, audit)
	}
}
