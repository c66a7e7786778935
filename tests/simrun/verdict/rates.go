package verdict

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Rates counts, for each scenario, its runs and those among them that had a lapse of each cost.
type Rates map[string]*counts

type counts struct {
	runs   int
	lapses map[Cost]int
	// first describes the first lapse of each cost.
	first map[Cost]string
}

const (
	// tolerance is the factor by which a true rate may exceed that of the baseline.
	tolerance = 1.5
	// chance is the probability with which a rate within the tolerance still counts as excessive.
	chance = 1e-6
)

func (r Rates) of(scenario string) *counts {
	if r[scenario] == nil {
		r[scenario] = &counts{lapses: map[Cost]int{}, first: map[Cost]string{}}
	}
	return r[scenario]
}

// Add counts a run.
func (r Rates) Add(scenario string, seed uint64, lapses []Lapse) {
	c, seen := r.of(scenario), map[Cost]bool{}
	c.runs++
	for _, l := range lapses {
		if !seen[l.Cost] {
			seen[l.Cost] = true
			c.lapses[l.Cost]++
		}
		if c.first[l.Cost] == "" {
			c.first[l.Cost] = fmt.Sprintf("seed %d: %s", seed, l.Text)
		}
	}
}

// Excess describes each rate that clearly exceeds its baseline. It ignores the scenarios that have none.
func (r Rates) Excess(baseline Rates) (lines []string) {
	for _, scenario := range slices.Sorted(maps.Keys(r)) {
		got, want := r[scenario], baseline[scenario]
		if want == nil {
			continue
		}
		// If the true rate is at the tolerance, each lapse of either sample is one of r's with this probability. The test
		// thus allows for the uncertainty of the baseline too.
		weight := tolerance * float64(got.runs)
		share := weight / (weight + float64(want.runs))
		for _, cost := range slices.Sorted(maps.Keys(got.lapses)) {
			if n := got.lapses[cost]; binomialTail(n, n+want.lapses[cost], share) < chance {
				lines = append(lines, fmt.Sprintf("%s in %d of %d runs of %s, against %d of %d; first in %s",
					cost, n, got.runs, scenario, want.lapses[cost], want.runs, got.first[cost]))
			}
		}
	}
	return lines
}

// binomialTail returns the probability of at least k successes in n trials, each with the probability p.
func binomialTail(k, n int, p float64) (sum float64) {
	logFactorial := func(n int) float64 {
		value, _ := math.Lgamma(float64(n + 1))
		return value
	}
	for i := k; i <= n; i++ {
		ways := logFactorial(n) - logFactorial(i) - logFactorial(n-i)
		sum += math.Exp(ways + float64(i)*math.Log(p) + float64(n-i)*math.Log1p(-p))
	}
	return sum
}

// String returns a line for each scenario, such as "watch runs=2000 slow=3".
func (r Rates) String() string {
	var b strings.Builder
	for _, scenario := range slices.Sorted(maps.Keys(r)) {
		c := r[scenario]
		fmt.Fprintf(&b, "%s runs=%d", scenario, c.runs)
		for _, cost := range slices.Sorted(maps.Keys(c.lapses)) {
			fmt.Fprintf(&b, " %s=%d", cost, c.lapses[cost])
		}
		b.WriteByte('\n')
	}
	return b.String()
}

// ParseRates reads the result of [Rates.String].
func ParseRates(text string) (Rates, error) {
	r := Rates{}
	for line := range strings.Lines(text) {
		scenario, fields, _ := strings.Cut(line, " ")
		for field := range strings.FieldsSeq(fields) {
			name, value, _ := strings.Cut(field, "=")
			n, err := strconv.Atoi(value)
			switch {
			case err != nil:
				return nil, fmt.Errorf("the rates of %s: %w", scenario, err)
			case name == "runs":
				r.of(scenario).runs = n
			default:
				r.of(scenario).lapses[Cost(name)] = n
			}
		}
	}
	return r, nil
}
