package run

import (
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// trial is a run in progress. Scenarios embed it, start its cluster (cluster.go), open its clients (clients.go), and
// wait for its tasks (liveness.go).
type trial struct {
	Report
	clientSettings
	// random yields the run's settings. Decisions during the run come from the world's chooser instead.
	random *rand.Rand
	trace  io.Writer
	// wrap, if not nil, replaces the world's chooser.
	wrap     func(sim.Chooser) sim.Chooser
	world    *sim.World
	observer *observer
	triples  tripleCounter
	rawKeys  bool
	// expected lists the errors that the scenario itself provokes.
	expected []error
	// running counts the tasks of spawn that have not returned. stopped tells those that loop to return.
	running int
	stopped bool
	// afterStep, if not nil, is called between the events of runUntil.
	afterStep func()
}

func newTrial(name string, seed uint64) *trial {
	return &trial{Scenario: name, Subject: name, Seed: seed, random: stream(seed, name)}
}

// has draws a setting that one run in n has, and names it in the report.
func (t *trial) has(setting string, n int) bool {
	is := t.random.IntN(n) == 0
	if is {
		t.Settings = append(t.Settings, setting)
	}
	return is
}

// pick draws the value of a setting.
func (t *trial) pick[T any](values ...T) T { return values[t.random.IntN(len(values))] }

// choose returns the chooser's decision among n alternatives, and draw does so for values.
func (t *trial) choose(n int) int { return t.world.Choose(sim.SiteWorkload, n) }

func draw[T any](w *sim.World, values ...T) T {
	return values[w.Choose(sim.SiteWorkload, len(values))]
}

func (t *trial) failf(p verdict.Promise, format string, args ...any) {
	t.Fail(p, "at %v: %s", time.Duration(t.world.Now()), fmt.Sprintf(format, args...))
}

func (t *trial) lapsef(c verdict.Cost, format string, args ...any) {
	t.Lapse(c, "at %v: %s", time.Duration(t.world.Now()), fmt.Sprintf(format, args...))
}

// finish completes the report with the results of the monitors, and closes the world.
func (t *trial) finish() Report {
	t.Triples = t.triples.coverage()
	if o := t.observer; o != nil {
		o.addFindingsTo(&t.Findings)
		t.Marks.Add(&o.marks)
		t.Counts, t.Events, t.Hash = t.world.Counts(), t.world.Events(), t.world.Hash()
		report := t.Report // the tasks that Close ends may still report
		t.world.Close()
		return report
	}
	return t.Report
}
