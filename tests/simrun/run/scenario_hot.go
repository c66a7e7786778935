package run

import (
	"fmt"
	"io"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

const (
	// One seed in hotSeeds also runs the hot reads, another the hot writes, and a third the batches.
	hotSeeds = 4
	// hotPeriod is how long their tasks make calls.
	hotPeriod = time.Second
)

// hotScenario is the frame of a scenario in which so many tasks use a few keys that their requests are merged.
type hotScenario struct {
	name   string
	world  *sim.World
	report Report
	// end is when the tasks stop. It is 0 during the set-up.
	end     ports.Instant
	running int
}

// addHotScenarios adds the results of the scenario that the seed selects, if any.
func (r *Report) addHotScenarios(trace io.Writer) {
	switch r.Seed % hotSeeds {
	case 1:
		r.addFindings(runHotWriteScenario(r.Seed, trace))
	case 2:
		r.addFindings(runBatchScenario(r.Seed, trace))
	case 3:
		r.addFindings(runHotReadScenario(r.Seed, trace))
	}
}

func hotKey(i int) []byte { return fmt.Appendf(nil, "hot/%02d", i) }

// run runs setUp and the tasks that it starts under faults, and then audit on the healed cluster.
func (s *hotScenario) run(setUp, audit func(*sim.Task)) {
	w := s.world
	s.start("setup", setUp)
	w.Run(w.Now().Add(faultPeriod), s.finished)
	w.Heal()
	if w.Run(w.Now().Add(drainTime), s.finished) {
		s.start("audit", audit)
	}
	if !w.Run(w.Now().Add(auditTime), s.finished) {
		s.failf("%d tasks have not returned", s.running)
	}
}

func (s *hotScenario) finished() bool { return s.running == 0 }

func (s *hotScenario) start(name string, f func(*sim.Task)) {
	s.running++
	s.world.Go(name, func(task *sim.Task) {
		f(task)
		s.running--
	})
}

func (s *hotScenario) failf(format string, args ...any) {
	s.report.Wrong = append(s.report.Wrong, s.name+": "+fmt.Sprintf(format, args...))
}
