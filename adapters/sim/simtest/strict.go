package simtest

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/tikvx/tikvx/adapters/sim"
)

// Strict makes [Run] and [Exhaust] fail a test that passes without exercising faults. That is the case if no fault
// could affect a store request in any run, if the test starts tasks after [World.Wait] has stopped all faults, or if a
// script line affected no request in any run. With [sim.Bounds].Reorderings it is also the case if no
// task could be reordered, and a search that varies only the order needs no fault. Call Strict at the start of the
// test.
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
		fmt.Fprintf(&b, "has struck none of the requests that it matched, at most %d in a run", l.Matched)
	}
	return b.String()
}

// exposure records how much a run was exposed to faults.
type exposure struct {
	strict, begun     bool
	requests, chances int
	lines             []scriptLine
	// lateGo is the call stack of a World.Go call after World.Wait. injected is set if the test injected faults itself
	// after that Wait.
	lateGo   string
	injected bool
	// reorderings counts the times that a task was held back. impossible counts the runs with an impossible order.
	reorderings, impossible int
}

// exposureTotals accumulates the exposure of all runs of a test.
type exposureTotals struct {
	exposure
	runs   int
	counts sim.Counts
	// lineIndex maps a script line's number and call stack to its index in lines.
	lineIndex map[string]int
}

// add counts a run.
func (y *exposureTotals) add(r *Result) {
	y.runs++
	y.counts.Add(&r.Counts)
	y.strict = y.strict || r.exposure.strict
	y.begun = y.begun || r.exposure.begun
	y.requests += r.exposure.requests
	y.chances += r.exposure.chances
	y.reorderings += r.exposure.reorderings
	y.impossible += r.exposure.impossible
	y.lateGo = cmp.Or(y.lateGo, r.exposure.lateGo)
	y.injected = y.injected || r.exposure.injected
	if y.lineIndex == nil {
		y.lineIndex = map[string]int{}
	}
	for _, line := range r.exposure.lines {
		key := fmt.Sprint(line.Line, " ", line.trace)
		i, known := y.lineIndex[key]
		if !known {
			y.lineIndex[key] = len(y.lines)
			y.lines = append(y.lines, line)
			continue
		}
		// A line's text may depend on the seed. Keep a version that can never match.
		if all := &y.lines[i]; all.Never == "" {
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
func (y *exposureTotals) findings(allowed sim.FaultSet, bounds *sim.Bounds) []finding {
	var list []finding
	testInjected := false // set if the test injected a fault itself
	for i := range y.lines {
		if line := &y.lines[i]; line.Struck == 0 {
			list = append(list, finding{line.describeUnused(), line.Never != ""})
		} else {
			testInjected = true
		}
	}
	for f := range sim.Fault(sim.NumFaults) {
		testInjected = testInjected || y.counts[f] > 0 && (allowed == 0 || !y.begun && !layoutFaults.Has(f))
	}
	add := func(text string, sure bool) { list = append(list, finding{text, sure}) }
	if allowed != 0 && y.lateGo != "" && !y.injected {
		add(fmt.Sprintf("%s: this task could meet no fault: World.Wait had ended them all; "+
			"test each round in a run of its own", position(y.lateGo)), true)
	}
	reorders := bounds != nil && bounds.Reorderings > 0
	if reorders && y.reorderings == 0 {
		add("no task could be reordered: none called the client while another task was running", true)
	}
	switch {
	case reorders && (allowed == 0 || bounds.Depth == 0): // the search is meant to inject no faults
	case testInjected || allowed == 0 && len(y.lines) > 0: // the findings for the script lines suffice
	case allowed == 0:
		add("no fault could happen: Config.Faults is empty, and the test makes none with World.Script or World.Do", true)
	case !y.begun:
		add("no fault could happen: faults begin with the first World.Go, and the test has called none "+
			"(go statements do not count)", true)
	case y.requests == 0:
		add("no request could meet a fault: no store got one between the first World.Go and the end of World.Wait", false)
	case y.chances == 0 && bounds != nil && bounds.Depth == 0:
		add("no fault could happen: Bounds.Depth is 0, so no decision is varied", true)
	case y.chances == 0 && bounds != nil:
		add("no fault could happen: the Bounds leave out whatever Config.Faults allows", true)
	case y.chances == 0:
		add("no fault could happen: the tasks had ended before the first", false)
	}
	return list
}
