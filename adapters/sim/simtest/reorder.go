package simtest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/view"
	"github.com/tikvx/tikvx/app"
)

// reorderer varies the order of tasks. It is a hook of every client of a run. Before each call of a task, the chooser
// may hold the task back until another task has finished its running or its next call, or has ended.
//
// A held task only waits, like a goroutine that the operating system does not run. The world continues, so virtual time
// advances as usual and every timer fires when it is due. Only the running actor and the world goroutine use the
// fields.
type reorderer struct {
	w     *World
	holds []*hold
}

// hold is one reordering: task waits for a call of other.
type hold struct {
	task, other *actor
	// depth is the nesting depth of that call in other, or 0 until the call has started.
	depth int
}

// maxHold ends a hold in a test that waits for its tasks without [World.Wait].
const maxHold = time.Hour

// OnCallStart implements [app.CallHook].
func (r *reorderer) OnCallStart(_ context.Context, c app.CallStart) context.Context {
	a := r.enter()
	if a == nil {
		return nil
	}
	for !r.w.search.ignored {
		holds := r.candidates(a)
		choice := r.w.sim.Choose(sim.SiteReorder, len(holds)+1)
		if choice == 0 {
			break
		}
		r.hold(holds[choice-1], c.Op)
	}
	a.calls++
	for _, h := range r.holds {
		if h.other == a && h.depth == 0 {
			h.depth = a.calls
		}
	}
	return nil
}

// OnCallEnd implements [app.CallHook].
func (r *reorderer) OnCallEnd(_ context.Context, c app.CallEnd) {
	a := r.enter()
	if a == nil {
		return
	}
	held := len(r.holds)
	r.release(func(h *hold) bool { return h.other == a && h.depth == a.calls }, a.lane+" has finished its "+c.Op)
	if a.calls--; len(r.holds) < held { // the released tasks start their calls before a starts another one
		r.w.sched.schedule(a, r.w.sim.Now())
		r.w.sched.suspend(a)
	}
}

// enter blocks until the scheduler lets the calling task run, and returns the task. It returns nil at once if the
// caller is not a task.
func (r *reorderer) enter() *actor {
	a := r.w.sched.self()
	if !a.task {
		return nil
	}
	r.w.sched.enterAs(a)
	return a
}

// candidates returns the holds that a can begin: first those for the next call of each other task, in the order in
// which the tasks were started, and then those for running calls. A task that is held back for a, directly or through
// others, is excluded.
func (r *reorderer) candidates(a *actor) []*hold {
	var next, running []*hold
	for _, other := range r.w.sched.all() {
		if !r.w.tasks[other] || r.awaits(other, a) {
			continue
		}
		next = append(next, &hold{task: a, other: other})
		if other.calls > 0 {
			running = append(running, &hold{task: a, other: other, depth: 1})
		}
	}
	return append(next, running...)
}

// awaits reports whether from is to, or is held back until to proceeds.
func (r *reorderer) awaits(from, to *actor) bool {
	for from != to {
		i := slices.IndexFunc(r.holds, func(h *hold) bool { return h.task == from })
		if i < 0 {
			return false
		}
		from = r.holds[i].other
	}
	return true
}

// hold blocks the calling task until h is released.
func (r *reorderer) hold(h *hold, op string) {
	r.w.search.reorderings++
	awaited := "next"
	if h.depth > 0 {
		awaited = "running"
	}
	r.holds = append(r.holds, h)
	r.w.sim.Report(view.Event{
		Kind: view.Hold, State: "held",
		Text: fmt.Sprintf("%s is held back before its %s, for the %s call of %s", h.task.lane, op, awaited, h.other.lane),
	})
	r.w.sim.After(r.w.sim.Now().Add(maxHold), func() {
		if slices.Contains(r.holds, h) {
			r.giveUp()
		}
	})
	for slices.Contains(r.holds, h) {
		r.w.sched.suspend(h.task)
	}
}

// release resumes the tasks whose holds are over.
func (r *reorderer) release(over func(*hold) bool, reason string) {
	r.holds = slices.DeleteFunc(r.holds, func(h *hold) bool {
		if !over(h) {
			return false
		}
		r.w.sim.Report(view.Event{
			Kind: view.Hold, State: "running", Task: h.task.lane, Text: h.task.lane + " continues: " + reason,
		})
		r.w.sched.schedule(h.task, r.w.sim.Now())
		return true
	})
}

// ended resumes the tasks that wait for a task that has ended.
func (r *reorderer) ended(a *actor) {
	r.release(func(h *hold) bool { return h.other == a }, a.lane+" has ended")
}

// giveUp resumes all held tasks, and reports whether there were any. If so, the run is impossible.
func (r *reorderer) giveUp() bool {
	if len(r.holds) == 0 {
		return false
	}
	r.w.ignoreRest(limitImpossible)
	r.release(func(*hold) bool { return true }, "the other task cannot proceed without it")
	return true
}
