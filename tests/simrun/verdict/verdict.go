// Package verdict says when simulated runs fail.
//
// A single run fails only if it breaks a [Promise]: a safety invariant, a sentence of the manual, or [Liveness]. A run
// that merely costs more than usual has a lapse of a [Cost]. Faults can cause a lapse in a correct client, so only
// the [Rates] of many runs are judged.
package verdict

import (
	"fmt"
	"slices"
)

// maxLines limits the violations, and the lapses of each cost, that one run keeps.
const maxLines = 32

// Findings holds what the checks of a run have found. The zero value is empty.
type Findings struct {
	// Wrong has a line for each violation, which ends with the broken promise.
	Wrong  []string
	Lapses []Lapse
}

// Lapse describes an occasion on which a run has exceeded a cost.
type Lapse struct {
	Cost Cost
	Text string
}

// Fail records a violation of p.
func (f *Findings) Fail(p Promise, format string, args ...any) {
	if len(f.Wrong) < maxLines {
		f.Wrong = append(f.Wrong, fmt.Sprintf("%s (promise: %s)", fmt.Sprintf(format, args...), p))
	}
}

// FailAll records each line as a violation of p.
func (f *Findings) FailAll(p Promise, lines []string) {
	for _, line := range lines {
		f.Fail(p, "%s", line)
	}
}

// Lapse records a lapse of c.
func (f *Findings) Lapse(c Cost, format string, args ...any) {
	if f.count(c) < maxLines {
		f.Lapses = append(f.Lapses, Lapse{c, fmt.Sprintf(format, args...)})
	}
}

// Add adds the findings of another checker of the run.
func (f *Findings) Add(o *Findings) {
	f.Wrong, f.Lapses = slices.Concat(f.Wrong, o.Wrong), slices.Concat(f.Lapses, o.Lapses)
}

func (f *Findings) count(c Cost) (n int) {
	for _, l := range f.Lapses {
		if l.Cost == c {
			n++
		}
	}
	return n
}
