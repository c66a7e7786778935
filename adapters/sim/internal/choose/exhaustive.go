package choose

import (
	"fmt"
	"slices"
	"strings"
)

// Exhaustive enumerates all sequences of choices, one per run. It suits small scenarios that must be run from their
// start, such as a user's application. (The model checker in package explore is faster for state machines.) After each
// run, [Exhaustive.Next] advances to the next sequence.
//
// A deviation is a choice other than 0. If the order of tasks is varied, sequences with fewer deviations come first.
// Otherwise they advance like an odometer, which needs less memory.
type Exhaustive struct {
	bounds  Bounds
	budgets [numSites]budget
	run     run
	// frontiers hold the forks that may have untried alternatives, and take turns. turn is the index of the next.
	frontiers [4][]*fork
	turn      int
	// visited maps the key of each decision in a known state to its fork.
	visited map[uint64]*fork
	// changes has the offers that have changed since the last call of Plan. It is nil in a search without batches.
	changes Offers
	// scout is nil unless the chooser makes the run of one job.
	scout *scout
	// consulted and varied mark the sites that a run has consulted, and those that have had a fork.
	consulted, varied [numSites]bool
	coverage          Coverage
}

// run is the state of the current run.
type run struct {
	// deviations defines the run, in ascending order of position. The first made of them have happened.
	deviations []deviation
	made       int
	// spent counts these by budget.
	spent [numBudgets]int32
	// position counts the varied decisions. calls counts those at SiteReorder, and decisions counts those to which Depth
	// applies, also beyond it.
	position, calls, decisions int
	// apart replaces decisions while countsApart is set.
	apart       int
	countsApart bool
	// state is the argument of Visit for the next decision, or 0.
	state    uint64
	diverged bool
	// merged is what a scout has chosen at the next decision, if the run is being merged.
	merged *Call
}

// deviation is a nonzero choice among n alternatives, at a position among a run's varied decisions.
type deviation struct {
	position, value, n int
	site               Site
}

// fork is a decision that the deviations in path lead to. Its alternatives up to value have been taken.
type fork struct {
	path []deviation
	deviation
	// key identifies the decision in visited, or is 0.
	key uint64
}

func (f *fork) exhausted() bool { return f.value == f.n-1 }

// key identifies a decision by all that its future depends on: the scenario's state, and the bounds that are left. It
// is 0 without a state.
func (e *Exhaustive) key(here deviation, state uint64) uint64 {
	if state == 0 {
		return 0
	}
	r, depth := &e.run, e.bounds.Depth
	for _, v := range [...]int{
		here.n, int(here.site), int(r.spent[byMost]), int(r.spent[byKills]), min(r.decisions, depth), min(r.apart, depth),
	} {
		state *= 0x9e3779b97f4a7c15
		state ^= state>>29 ^ uint64(v)
	}
	return state
}

// NewExhaustive returns a chooser with the given bounds. All choices of its first run are 0.
func NewExhaustive(b Bounds) *Exhaustive {
	b.AllOrders = b.AllOrders || b.Thorough
	return &Exhaustive{bounds: b, budgets: b.budgets(), visited: map[uint64]*fork{}}
}

// Visit gives a digest of the scenario's state at the next decision. With [Bounds].Reduce, each alternative of a
// decision is tried once for each state, by whichever run gets there first.
func (e *Exhaustive) Visit(state uint64) {
	if e.bounds.Reduce && e.bounds.AllOrders {
		e.run.state = state
	}
}

// CountApart switches a second count of decisions on or off. [Bounds].Depth applies to each count separately. The
// simulator uses it for the cluster's faults at requests, which would otherwise use up the depth of all other faults.
func (e *Exhaustive) CountApart(on bool) { e.run.countsApart = on }

// Choose implements [Chooser].
func (e *Exhaustive) Choose(site Site, n int) int {
	call := Call{Site: site, N: n, State: e.run.state, Apart: e.run.countsApart}
	call.Value = e.choose(site, n)
	if e.scout != nil && (e.budgets[site] != notVaried || !e.consulted[site]) { // Merge needs no other call
		e.scout.calls = append(e.scout.calls, call)
	}
	e.consulted[site] = true
	return call.Value
}

func (e *Exhaustive) choose(site Site, n int) int {
	r := &e.run
	state := r.state
	r.state = 0
	if !e.varies(site) {
		return 0
	}
	here := deviation{position: r.position, n: n, site: site}
	r.position++
	if r.made == len(r.deviations) && n > 1 && e.affords(site) {
		e.branch(here, state)
	}
	if r.made == len(r.deviations) || r.deviations[r.made].position != here.position {
		return 0
	}
	d := r.deviations[r.made]
	r.made++
	r.spent[e.budgets[d.site]]++
	r.diverged = r.diverged || d.site != site || d.n != n
	return min(d.value, n-1)
}

// varies counts a decision, and reports whether it is within Sites and Depth.
func (e *Exhaustive) varies(site Site) bool {
	r := &e.run
	if e.budgets[site] != byMost {
		if site == SiteReorder && e.budgets[site] != notVaried {
			r.calls++
		}
		return e.budgets[site] != notVaried
	}
	count := &r.decisions
	if r.countsApart {
		count = &r.apart
	}
	*count++
	if e.bounds.Depth < 0 || *count <= e.bounds.Depth {
		return true
	}
	if e.affords(site) {
		e.coverage.CutByDepth, e.coverage.Depth = true, max(e.coverage.Depth, *count)
	}
	return false
}

// affords reports whether the bounds allow one more deviation at a site. If not, it records the cut.
func (e *Exhaustive) affords(site Site) bool {
	b := e.budgets[site]
	switch spent := int(e.run.spent[b]); {
	case b == byReorderings && spent >= e.bounds.Reorderings:
		e.coverage.CutByReorderings = true
	case b == byMost && e.bounds.Most != 0 && spent >= e.bounds.Most:
		e.coverage.CutByMost = true
	case b == byKills && spent >= e.bounds.Kills:
		e.coverage.CutByKills = true
	default:
		return true
	}
	return false
}

// branch adds a fork for a new decision. At a visited one, the run takes the next untried alternative, which saves a
// run that would only repeat the way there.
func (e *Exhaustive) branch(here deviation, state uint64) {
	r, key := &e.run, e.key(here, state)
	switch f := e.visited[key]; {
	case e.scout != nil:
		here.value = e.scout.accept(key)
	case f == nil:
		f = &fork{r.deviations, here, key}
		i := e.frontierOf(here.site)
		e.frontiers[i] = append(e.frontiers[i], f)
		e.varied[here.site] = true
		e.coverage.Untried += here.n - 1
		if key != 0 {
			e.visited[key] = f
		}
		e.offer(f)
	case r.merged != nil:
		here.value = r.merged.Value
		if here.value > f.value { // otherwise an earlier run of the batch has taken the same alternative
			e.take(f)
		}
	case !f.exhausted():
		here.value = e.take(f).value
	}
	if here.value != 0 {
		r.deviations = append(slices.Clip(r.deviations), here)
	}
}

// frontierOf returns the frontier for a new fork. With AllOrders, runs are kept apart by whether they have faults and
// kills. The many runs with both would otherwise delay a failure that needs only one of them, but a rare order.
func (e *Exhaustive) frontierOf(site Site) int {
	if !e.bounds.AllOrders {
		return 0
	}
	spent := e.run.spent
	spent[e.budgets[site]]++
	return int(min(spent[byMost], 1) + 2*min(spent[byKills], 1))
}

// take returns the next alternative of a fork.
func (e *Exhaustive) take(f *fork) deviation {
	f.value++
	e.coverage.Untried--
	if f.exhausted() {
		f.path = nil
	}
	e.offer(f)
	return f.deviation
}

// String prints the nonzero choices of the current run with their indexes: "one of every 3=1 7=2".
func (e *Exhaustive) String() string {
	var b strings.Builder
	for _, d := range e.run.deviations {
		fmt.Fprintf(&b, " %d=%d", d.position, d.value)
	}
	return "one of every" + b.String()
}

// Next finishes the current run, prepares the next one, and reports whether there is one.
func (e *Exhaustive) Next() bool {
	e.count()
	e.run = run{deviations: e.nextPath()}
	return e.run.deviations != nil
}

// nextPath takes an untried alternative, and returns the deviations that lead to it, or nil.
func (e *Exhaustive) nextPath() []deviation {
	for range e.frontiers {
		f := e.nextFork(&e.frontiers[e.turn])
		e.turn = (e.turn + 1) % len(e.frontiers)
		if f != nil {
			path := slices.Clip(f.path)
			return append(path, e.take(f))
		}
	}
	return nil
}

// nextFork returns a frontier's next fork with an untried alternative, or nil. It removes the forks before it.
func (e *Exhaustive) nextFork(frontier *[]*fork) *fork {
	for forks := *frontier; len(forks) > 0; forks = *frontier {
		i, rest := len(forks)-1, forks[:len(forks)-1] // depth first
		if e.budgets[SiteReorder] != notVaried {
			i, rest = 0, forks[1:] // breadth first
		}
		if !forks[i].exhausted() {
			return forks[i]
		}
		forks[i] = nil
		*frontier = rest
	}
	return nil
}

// count adds the current run to the coverage.
func (e *Exhaustive) count() {
	c, r := &e.coverage, &e.run
	for len(c.Runs) <= len(r.deviations) {
		c.Runs = append(c.Runs, 0)
	}
	c.Runs[len(r.deviations)]++
	c.Calls = max(c.Calls, r.calls)
	if r.diverged || r.made < len(r.deviations) {
		c.Diverged++
	}
}

// Coverage describes the runs that [Exhaustive.Next] has finished.
func (e *Exhaustive) Coverage() Coverage {
	c := e.coverage
	c.Runs = slices.Clone(c.Runs)
	return c
}

// Unvaried returns the sites that a run has consulted, and at which no run can have a choice other than 0.
func (e *Exhaustive) Unvaried() (sites []Site) {
	for site := range numSites {
		if e.consulted[site] && !e.varied[site] {
			sites = append(sites, site)
		}
	}
	return sites
}
