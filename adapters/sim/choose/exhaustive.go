package choose

import (
	"fmt"
	"strings"
)

// Exhaustive enumerates all sequences of choices, one per run. It suits very small scenarios, and programs whose state
// cannot be hashed, such as a user's application. (The model checker in package explore is faster for state machines.)
// After each run, [Exhaustive.Next] advances to the next sequence like an odometer.
type Exhaustive struct {
	bounds Bounds
	varied [numSites]bool
	path   []branchPoint
	pos    int
}

// Bounds limit the decisions that an [Exhaustive] varies. All other choices are 0.
type Bounds struct {
	// Sites lists the sites to vary. If it is empty, all sites are varied.
	Sites []Site
	// Depth is the number of decisions, from the first, that are varied.
	Depth int
	// Most is the maximum number of nonzero choices in one run; 0 means no limit. Code that survives every pair of faults
	// usually survives three faults as well.
	Most int
}

// branchPoint is one decision of the current run: the chosen value and the number of alternatives.
type branchPoint struct{ value, n int }

// NewExhaustive returns a chooser with the given bounds. All choices of its first run are 0.
func NewExhaustive(b Bounds) *Exhaustive {
	e := &Exhaustive{bounds: b}
	for site := range numSites {
		e.varied[site] = len(b.Sites) == 0
	}
	for _, s := range b.Sites {
		e.varied[s] = true
	}
	return e
}

// Choose implements [Chooser].
func (e *Exhaustive) Choose(site Site, n int) int {
	if !e.varied[site] || e.pos == e.bounds.Depth {
		return 0
	}
	if e.pos == len(e.path) {
		e.path = append(e.path, branchPoint{n: n})
	}
	c := e.path[e.pos]
	e.pos++
	return min(c.value, n-1)
}

// String prints the nonzero choices of the current run with their indexes: "one of every 3=1 7=2".
func (e *Exhaustive) String() string {
	var b strings.Builder
	for i, c := range e.path {
		if c.value > 0 {
			fmt.Fprintf(&b, " %d=%d", i, c.value)
		}
	}
	return "one of every" + b.String()
}

// Next prepares the next run, and reports whether there is one.
func (e *Exhaustive) Next() bool {
	e.path, e.pos = e.path[:e.pos], 0
	deviations := 0
	for _, c := range e.path {
		deviations += min(c.value, 1)
	}
	for len(e.path) > 0 {
		last := &e.path[len(e.path)-1]
		affordable := last.value > 0 || e.bounds.Most == 0 || deviations < e.bounds.Most
		if affordable && last.value+1 < last.n {
			last.value++
			return true
		}
		deviations -= min(last.value, 1)
		e.path = e.path[:len(e.path)-1]
	}
	return false
}
