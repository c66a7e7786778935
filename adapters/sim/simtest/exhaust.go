package simtest

import (
	"testing"

	"github.com/tikvx/tikvx/adapters/sim"
)

// Exhaust runs a test with every sequence of decisions within bounds ([sim.Exhaustive]) instead of with seeds, for
// example with every way to lose two messages. Like [Run], it fails t at the first failing sequence, writes a
// transcript, and replays an existing transcript first. The test must be small: Exhaust makes one run per sequence, and
// there are about as many sequences as ways to choose bounds.Most of the test's decisions.
//
// Decisions are counted from the start of the first task, as with a seed. Exhaust supports the flags -sim.check,
// -sim.replay, -sim.shrink and -sim.trace.
func Exhaust(t *testing.T, cfg sim.Config, bounds sim.Bounds, test Test) {
	t.Helper()
	s := session{t: t, out: t, cfg: cfg, settings: flags(t), file: transcriptFile(t), test: test}
	s.exhaust(bounds)
}

// exhaust implements [Exhaust].
func (s *session) exhaust(bounds sim.Bounds) {
	s.t.Helper()
	s.seeds, s.only = 0, false // without seeds, search runs only the transcript, if there is one
	failed := s.search()
	if every := sim.NewExhaustive(bounds); s.replay == "" {
		for more := true; more && failed == nil; more = every.Next() {
			s.sequences++
			r := s.runPlan(plan{seed: s.cfg.Seed, exhaustive: every})
			if failed = onlyFailed(r); s.t.Failed() {
				failed = r
			}
		}
	}
	if failed != nil {
		s.report(failed)
		return
	}
	s.conclude()
}
