package choose

import (
	"fmt"
	"slices"
	"strings"
)

// Exhaustive enumerates all sequences of choices, one per run. It suits very small scenarios, and programs whose state
// cannot be hashed, such as a user's application. (The model checker in package explore is faster for state machines.)
// After each run, [Exhaustive.Next] advances to the next sequence.
//
// A deviation is a choice other than 0. With [Bounds].Reorderings, sequences with fewer deviations come first. Without
// it, they advance like an odometer, which needs less memory.
type Exhaustive struct {
	bounds Bounds
	varied [numSites]bool
	// deviations defines the current run, in ascending order of position.
	deviations []deviation
	// position counts the varied decisions of the current run. calls counts those at SiteReorder, and decisions counts the
	// decisions at the other sites of the bounds, including those beyond Depth.
	position, calls, decisions int
	// open lists the decisions of the current run at which a later run can add a deviation.
	open []deviation
	// frontier holds the finished runs that have untried extensions.
	frontier []branch
	coverage Coverage
}

// Bounds limit the decisions that an [Exhaustive] varies. All other choices are 0.
type Bounds struct {
	// Sites lists the sites to vary. If it is empty, all sites are varied. [SiteReorder] depends only on Reorderings.
	Sites []Site
	// Depth is the number of decisions at these sites, from the first, that are varied. With 0, none is varied; a
	// negative value means no limit.
	Depth int
	// Most is the maximum number of nonzero choices at these sites in one run; 0 means no limit. Code that survives every
	// pair of faults usually survives three faults as well.
	Most int
	// Reorderings is the maximum number of reorderings in one run of simtest.Exhaust; with 0, the order of tasks is not
	// varied. A reordering holds one task back, before a call of the client, until another task has finished its next call
	// or has ended. Depth and Most do not apply to reorderings.
	Reorderings int
}

// Coverage describes the runs that an [Exhaustive] has finished.
type Coverage struct {
	// Runs holds the number of runs with 0, 1, 2, … deviations.
	Runs []int
	// Calls is the largest number of opportunities for a reordering in one run.
	Calls int
	// CutByDepth, CutByMost and CutByReorderings are set if that bound has excluded a sequence.
	CutByDepth, CutByMost, CutByReorderings bool
	// Depth is the smallest [Bounds].Depth that would not have cut these runs. It is 0 unless CutByDepth is set.
	Depth int
}

// deviation is a nonzero choice among n alternatives, at a position among a run's varied decisions.
type deviation struct {
	position, value, n int
	reorders           bool
}

// branch is a finished run. Each of its extensions adds one of the open deviations, with any value below its n.
type branch struct{ deviations, open []deviation }

// NewExhaustive returns a chooser with the given bounds. All choices of its first run are 0.
func NewExhaustive(b Bounds) *Exhaustive {
	e := &Exhaustive{bounds: b}
	for site := range numSites {
		e.varied[site] = len(b.Sites) == 0
	}
	for _, s := range b.Sites {
		e.varied[s] = true
	}
	e.varied[SiteReorder] = b.Reorderings > 0
	return e
}

// Choose implements [Chooser].
func (e *Exhaustive) Choose(site Site, n int) int {
	if !e.varied[site] {
		return 0
	}
	here := deviation{position: e.position, n: n, reorders: site == SiteReorder}
	if here.reorders {
		e.calls++
	} else if e.decisions++; e.bounds.Depth >= 0 && e.decisions > e.bounds.Depth {
		if e.affords(here) {
			e.coverage.CutByDepth, e.coverage.Depth = true, max(e.coverage.Depth, e.decisions)
		}
		return 0
	}
	e.position++
	for _, d := range e.deviations {
		if d.position == here.position {
			return min(d.value, n-1)
		}
		if d.position > here.position {
			return 0
		}
	}
	if n > 1 && e.affords(here) {
		e.open = append(e.open, here)
	}
	return 0
}

// affords reports whether the bounds allow a run with the current deviations and d. If not, it records the cut.
func (e *Exhaustive) affords(d deviation) bool {
	used := 0
	for _, earlier := range e.deviations {
		if earlier.reorders == d.reorders {
			used++
		}
	}
	switch {
	case d.reorders && used >= e.bounds.Reorderings:
		e.coverage.CutByReorderings = true
	case !d.reorders && e.bounds.Most != 0 && used >= e.bounds.Most:
		e.coverage.CutByMost = true
	default:
		return true
	}
	return false
}

// String prints the nonzero choices of the current run with their indexes: "one of every 3=1 7=2".
func (e *Exhaustive) String() string {
	var b strings.Builder
	for _, d := range e.deviations {
		fmt.Fprintf(&b, " %d=%d", d.position, d.value)
	}
	return "one of every" + b.String()
}

// Next finishes the current run, prepares the next one, and reports whether there is one.
func (e *Exhaustive) Next() bool {
	e.count()
	fewestFirst := e.varied[SiteReorder]
	if len(e.open) > 0 {
		if !fewestFirst {
			slices.Reverse(e.open)
		}
		e.frontier = append(e.frontier, branch{e.deviations, e.open})
	}
	e.deviations, e.open, e.position, e.calls, e.decisions = nil, nil, 0, 0, 0
	if len(e.frontier) == 0 {
		return false
	}
	b := &e.frontier[len(e.frontier)-1] // depth first
	if fewestFirst {
		b = &e.frontier[0] // breadth first
	}
	next := &b.open[0]
	next.value++
	e.deviations = append(slices.Clone(b.deviations), *next)
	if next.value == next.n-1 {
		b.open = b.open[1:]
	}
	switch {
	case len(b.open) > 0:
	case fewestFirst:
		*b, e.frontier = branch{}, e.frontier[1:]
	default:
		e.frontier = e.frontier[:len(e.frontier)-1]
	}
	return true
}

// count adds the current run to the coverage.
func (e *Exhaustive) count() {
	c := &e.coverage
	for len(c.Runs) <= len(e.deviations) {
		c.Runs = append(c.Runs, 0)
	}
	c.Runs[len(e.deviations)]++
	c.Calls = max(c.Calls, e.calls)
}

// Coverage describes the runs that [Exhaustive.Next] has finished.
func (e *Exhaustive) Coverage() Coverage {
	c := e.coverage
	c.Runs = slices.Clone(c.Runs)
	return c
}
