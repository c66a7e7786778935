package simtest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tikvx/tikvx/adapters/sim"
)

// Exhaust runs a test with every sequence of decisions within bounds ([sim.Exhaustive]) instead of with seeds, for
// example with every way to lose two messages. Like [Run], it fails t at the first failing sequence, writes a
// transcript and a picture, and replays an existing transcript first. The test must be small: Exhaust makes one run per
// sequence, and there are about as many sequences as ways to choose bounds.Most of the test's decisions.
//
// With bounds.Reorderings, Exhaust also varies the order of the tasks, and tries the runs with the fewest reorderings
// and faults first. A reordering holds one task back, before a call of the client, until another task has finished the
// next call that it starts, or has ended. Calls are those of [app.CallHook]: Update is one, and so is each read in its
// function. Virtual time advances as usual meanwhile, so the held task can miss its deadline. If the other task cannot
// proceed without the held one, the order is impossible, and Exhaust ignores that run.
//
// Decisions are counted from the start of the first task, as with a seed. With -v, a test that passes logs how many
// runs it made and which bounds limited the search. Exhaust supports the flags -sim.check, -sim.html, -sim.replay,
// -sim.shrink and -sim.trace.
func Exhaust(t *testing.T, cfg sim.Config, bounds sim.Bounds, test Test) {
	t.Helper()
	s := session{t: t, out: t, cfg: cfg, settings: flags(t), file: transcriptFile(t), test: test}
	s.exhaust(bounds)
}

// exhaust implements [Exhaust].
func (s *session) exhaust(bounds sim.Bounds) {
	s.t.Helper()
	if bounds.Reorderings < 0 {
		s.out.Errorf("simtest: Bounds.Reorderings is %d, which is negative", bounds.Reorderings)
		return
	}
	s.seeds, s.only = 0, false // without seeds, search runs only the transcript, if there is one
	failed := s.search()
	if every := sim.NewExhaustive(bounds); s.replay == "" {
		for more := true; more && failed == nil; more = every.Next() {
			s.sequences++
			r := s.runPlan(plan{seed: s.cfg.Seed, exhaustive: every, mode: mode{reorders: bounds.Reorderings > 0}})
			if failed = onlyFailed(r); s.t.Failed() {
				failed = r
			}
		}
		s.bounds, s.coverage = &bounds, every.Coverage()
	}
	if failed != nil {
		s.report(failed)
		return
	}
	s.conclude()
}

// describeCoverage says how much a finished search has covered, and which bounds limited it.
func (s *session) describeCoverage() string {
	b, c := s.bounds, s.coverage
	var runs, cuts []string
	for deviations, n := range c.Runs {
		runs = append(runs, fmt.Sprintf("%d with %d", n, deviations))
	}
	text := "runs by number of faults, delays and reorderings: " + strings.Join(runs, ", ")
	if b.Reorderings > 0 {
		text += fmt.Sprintf("\nreorderings: up to %d in a run, at up to %s", b.Reorderings, plural(c.Calls, "call"))
	}
	if n := s.totals.impossible; n > 0 {
		text += fmt.Sprintf("; %s ignored, in which a task could not proceed without the held one", plural(n, "run"))
	}
	switch {
	case c.CutByDepth && b.Depth == 0:
		cuts = append(cuts, "Depth is 0, so no fault and no delay was varied")
	case c.CutByDepth:
		cuts = append(cuts, fmt.Sprintf("Depth is %d, and a run had %s", b.Depth, plural(c.Depth, "decision")))
	}
	if c.CutByMost {
		cuts = append(cuts, fmt.Sprintf("Most is %d", b.Most))
	}
	if c.CutByReorderings {
		cuts = append(cuts, fmt.Sprintf("Reorderings is %d", b.Reorderings))
	}
	if len(cuts) == 0 {
		return text + "\nno bound limited the search"
	}
	return text + "\nbounds that limited the search: " + strings.Join(cuts, "; ")
}
