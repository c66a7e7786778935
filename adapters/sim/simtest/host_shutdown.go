package simtest

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// RequireCleanShutdown makes the end of the run shut the hosts down instead of killing them. They get SIGTERM and a
// cancelled context, and the run fails unless their main functions return within 30 s, with or without an error.
//
// A goroutine that such a host leaves behind then fails the run as that of a task does; see [World.AllowLeaks]. That
// check omits a host that calls os.Exit before it returns, and a run in which a fault has killed a host or a process.
//
// To keep a mock server open for the shutdown, close it with context.AfterFunc(w.Context(), mock.Close), not with
// defer.
func (w *World) RequireCleanShutdown() {
	defer w.sched.publish()
	w.sched.enter()
	w.cleanShutdown = true
}

// shutdownCheckInterval is the time between two looks at the hosts that are shutting down.
const shutdownCheckInterval = 100 * time.Millisecond

// shutDown implements [World.RequireCleanShutdown]. hs may be nil.
func (hs *hosts) shutDown() {
	if hs == nil || !hs.w.cleanShutdown || len(hs.w.failures) > 0 {
		return
	}
	w := hs.w
	hs.stopping = true
	w.faults.lostCommits = nil // a host would otherwise wait for such a commit, in its call or in Close
	w.sim.Logf("## the hosts get SIGTERM")
	signalled := map[*host]bool{}
	for end := w.sim.Now().Add(terminationGrace); slices.ContainsFunc(hs.all, (*host).runs) && w.sim.Now() < end; {
		for _, h := range hs.all {
			if h.runs() && !signalled[h] { // a start that has just begun may not have called signal.Notify yet
				signalled[h] = h.current.signal()
			}
		}
		w.faults.stand(w.main, w.sim.Now().Add(shutdownCheckInterval))
	}
	operations := w.unfinished()
	for _, h := range hs.all {
		if h.runs() {
			w.failAt(h.mainTrace(), "stuck", "%s has not returned %v after SIGTERM%s", h.machine.Name(),
				terminationGrace, operations)
			operations = "" // list the operations only once
		}
	}
	if len(w.failures) > 0 {
		w.FailNow()
	}
}

// mainTrace returns the call stack at which the host's main function waits, followed by that of [World.Host].
func (h *host) mainTrace() string {
	name := fmt.Sprintf("goroutine %d ", h.current.process.task.goroutine)
	for stack := range strings.SplitSeq(allStacks(), "\n\n") {
		if header, frames, _ := strings.Cut(stack, "\n"); strings.HasPrefix(header, name) {
			return framesOf(frames, rootOf(h.w.test)) + "\n" + h.started
		}
	}
	return h.started
}

// runs reports whether the host's main function is running.
func (h *host) runs() bool { return !h.current.process.killed && !h.current.returned }
