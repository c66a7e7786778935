package simtest

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/tikvx/tikvx/adapters/sim"
)

// Strict makes [Run] and [Exhaust] fail a test that passes without exercising faults. That is the case if no fault
// could affect a store request in any run, if the test starts tasks after [World.Wait] has stopped all faults, or if a
// script line affected no request in any run. A search also fails if its [sim.Bounds] ask for orders or kills
// that it cannot vary, and needs no fault if it varies only these. With AllOrders, that includes runs that do not
// repeat or have more than 1,000 steps. Call Strict at the start of the test.
//
// Conditions that depend on the seed are checked only if at least 5 seeds were run.
func (w *World) Strict() {
	w.sched.enter()
	w.strict = true
}

// injected reports whether faults have occurred since World.Wait healed the cluster. It ignores duplicates, because
// messages that were sent earlier may still arrive twice.
func (w *World) injected() bool {
	now, then := w.sim.Counts(), w.healedCounts
	for _, f := range []sim.Fault{sim.FaultDuplicate, sim.FaultLateDuplicate} {
		now[f], then[f] = 0, 0
	}
	return w.waited && now != then
}

// attributeScripts records the caller's stack for the script lines that were added since the last call.
func (w *World) attributeScripts() {
	for trace, n := "", len(w.sim.ScriptLines()); len(w.scripts) < n; {
		trace = cmp.Or(trace, callers())
		w.scripts = append(w.scripts, trace)
	}
}

// scriptLines returns the lines of scripts with the traces of the calls that added them.
func (w *World) scriptLines() []scriptLine {
	w.attributeScripts()
	var lines []scriptLine
	for i, line := range w.sim.ScriptLines() {
		lines = append(lines, scriptLine{ScriptLine: line, trace: w.scripts[i]})
	}
	return lines
}

// scriptLine is a script line with its match counts from one or more runs.
type scriptLine struct {
	sim.ScriptLine
	trace string
}

// describeUnused explains why a line has affected no request.
func (l *scriptLine) describeUnused() string {
	var b strings.Builder
	if l.trace != "" {
		fmt.Fprintf(&b, "%s: ", position(l.trace))
	}
	fmt.Fprintf(&b, "script line %d, %q, ", l.Line, l.Text)
	switch {
	case l.Never != "":
		fmt.Fprintf(&b, "can never match: %s", l.Never)
	case l.Matched == 0:
		b.WriteString("has matched no request")
	default:
		fmt.Fprintf(&b, "has affected none of the requests that it matched, at most %d in a run", l.Matched)
	}
	return b.String()
}

// faultStats records the opportunities for faults in a run, from which [World.Strict] judges a test.
type faultStats struct {
	strict, begun     bool
	requests, chances int
	lines             []scriptLine
	// lateGo is the call stack of a World.Go call after World.Wait. injected is set if the test injected faults itself
	// after that Wait.
	lateGo   string
	injected bool
	search   searchStats
	met      encounters
}

// faultTotals accumulates the statistics of all runs of a test.
type faultTotals struct {
	faultStats
	runs   int
	counts sim.Counts
	// lineIndex maps a script line's number and call stack to its index in lines.
	lineIndex map[string]int
}

// add counts a run.
func (t *faultTotals) add(r *Result) {
	t.runs++
	t.counts.Add(&r.Counts)
	t.strict = t.strict || r.faultStats.strict
	t.begun = t.begun || r.faultStats.begun
	t.met.add(r.faultStats.met)
	t.requests += r.faultStats.requests
	t.chances += r.faultStats.chances
	t.search.add(&r.faultStats.search)
	t.lateGo = cmp.Or(t.lateGo, r.faultStats.lateGo)
	t.injected = t.injected || r.faultStats.injected
	if t.lineIndex == nil {
		t.lineIndex = map[string]int{}
	}
	for _, line := range r.faultStats.lines {
		key := fmt.Sprint(line.Line, " ", line.trace)
		i, known := t.lineIndex[key]
		if !known {
			t.lineIndex[key] = len(t.lines)
			t.lines = append(t.lines, line)
			continue
		}
		// A line's text may depend on the seed. Keep a version that can never match.
		if all := &t.lines[i]; all.Never == "" {
			line.Matched, line.Struck = max(line.Matched, all.Matched), line.Struck+all.Struck
			*all = line
		}
	}
}

// finding is a reason why a test may have tested nothing. certain is set if no other seed could change it.
type finding struct {
	text    string
	certain bool
}

// layoutFaults are the fault classes that tests also use to set up regions before faults start.
const layoutFaults = sim.FaultSet(1<<sim.FaultSplit | 1<<sim.FaultTransfer | 1<<sim.FaultMerge | 1<<sim.FaultMovePeer)

// findings returns the findings for a test whose configuration enables the allowed faults. bounds is nil unless
// the test was an exhaustive search.
func (t *faultTotals) findings(allowed sim.FaultSet, bounds *sim.Bounds) []finding {
	var list []finding
	testInjected := false // set if the test injected a fault itself
	for i := range t.lines {
		if line := &t.lines[i]; line.Struck == 0 {
			list = append(list, finding{line.describeUnused(), line.Never != ""})
		} else {
			testInjected = true
		}
	}
	for f := range sim.Fault(sim.NumFaults) {
		testInjected = testInjected || t.counts[f] > 0 && (allowed == 0 || !t.begun && !layoutFaults.Has(f))
	}
	add := func(text string, sure bool) { list = append(list, finding{text, sure}) }
	if (allowed != 0 || bounds != nil && bounds.Kills > 0) && t.lateGo != "" && !t.injected {
		add(fmt.Sprintf("%s: no fault could affect this task: World.Wait had stopped all faults; "+
			"test each round in a run of its own", position(t.lateGo)), true)
	}
	variesTasks := bounds != nil && (bounds.Reorderings > 0 || bounds.AllOrders || bounds.Kills > 0)
	switch {
	case !variesTasks:
	case bounds.Kills > 0 && t.counts[sim.FaultKill] == 0:
		add("no process could be killed: Bounds.Kills needs a World.Process that calls the client", true)
	case bounds.AllOrders && t.runs == 1, !bounds.AllOrders && bounds.Reorderings > 0 && t.search.reorderings == 0:
		add("no task could be reordered: none called the client while another task was running", true)
	}
	switch {
	case variesTasks && (allowed == 0 || bounds.Depth == 0): // the search is meant to inject no faults
	case testInjected || allowed == 0 && len(t.lines) > 0: // the findings for the script lines suffice
	case allowed == 0:
		add("no fault could happen: Config.Faults is empty, and the test injects none with World.Script or World.Do", true)
	case !t.begun:
		add("no fault could happen: faults begin with the first World.Go, and the test has called none "+
			"(go statements do not count)", true)
	case t.requests == 0:
		add("no fault could happen: no store got a request between the first World.Go and the end of World.Wait", false)
	case t.chances == 0 && bounds != nil && bounds.Depth == 0:
		add("no fault could happen: Bounds.Depth is 0, so no decision is varied", true)
	case t.chances == 0 && bounds != nil:
		add("no fault could happen: the Bounds exclude every fault that Config.Faults allows", true)
	case t.chances == 0:
		add("no fault could happen: the tasks ended before the first opportunity for a fault", false)
	}
	return list
}
