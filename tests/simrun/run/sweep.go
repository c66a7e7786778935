package run

import (
	_ "embed" // the baseline of the rates
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/tests/simrun/load"
	"github.com/tikvx/tikvx/tests/simrun/monitor"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

const (
	// Enough is the number of seeds in which every fault must occur at least once.
	Enough = 50
	// EnoughForMarks is the number of seeds in which every mark must be reached at least once.
	EnoughForMarks = 1000
)

//go:embed testdata/rates.txt
var baseline string

// Sweep sums up runs.
type Sweep struct {
	Tally   load.Tally
	Counts  sim.Counts
	Events  uint64
	Marks   Marks
	Triples Coverage
	Needed  monitor.Amplification
	Rates   verdict.Rates
	// met counts the runs of each subject, by setting. The setting "runs" counts them all.
	met map[string]map[string]int
}

// NewSweep returns an empty sweep.
func NewSweep() *Sweep {
	return &Sweep{Triples: Coverage{}, Rates: verdict.Rates{}, met: map[string]map[string]int{}}
}

// Add adds a run.
func (s *Sweep) Add(r *Report) {
	s.Counts.Add(&r.Counts)
	s.Events += r.Events
	s.Tally.Committed += r.Tally.Committed
	s.Tally.Aborted += r.Tally.Aborted
	s.Tally.Unknown += r.Tally.Unknown
	s.Marks.Add(&r.Marks)
	s.Triples.Add(r.Triples)
	s.Needed.Add(r.Needed)
	s.Rates.Add(r.Scenario, r.Seed, r.Lapses)
	if r.Subject != r.Scenario { // each workload also has rates of its own
		s.Rates.Add(r.Subject, r.Seed, r.Lapses)
	}
	if s.met[r.Subject] == nil {
		s.met[r.Subject] = map[string]int{}
	}
	s.met[r.Subject]["runs"]++
	for _, setting := range r.Settings {
		s.met[r.Subject][setting]++
	}
}

// Excess describes each rate of lapses that clearly exceeds its baseline in testdata/rates.txt.
func (s *Sweep) Excess() []string {
	recorded, err := verdict.ParseRates(baseline)
	if err != nil {
		return []string{err.Error()}
	}
	return s.Rates.Excess(recorded)
}

// Table lists how often each workload and scenario has met each setting.
func (s *Sweep) Table() string {
	var b strings.Builder
	columns := tabwriter.NewWriter(&b, 0, 0, 1, ' ', 0)
	for _, subject := range slices.Sorted(maps.Keys(s.met)) {
		met := maps.Clone(s.met[subject])
		fmt.Fprintf(columns, "%s\t%d runs:\t", subject, met["runs"])
		delete(met, "runs")
		var cells []string
		for _, setting := range slices.Sorted(maps.Keys(met)) {
			cells = append(cells, fmt.Sprint(setting, "=", met[setting]))
		}
		fmt.Fprintln(columns, strings.Join(cells, ", "))
	}
	_ = columns.Flush() // a Builder does not fail
	return b.String()
}
