package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/support/workload/bank"
)

// result accumulates the results of all steps.
type result struct {
	transfers, unknown int
	violations         []string
	longestStall       time.Duration
	afterElection      time.Duration
	// loneWait is the longest time that a single caller waited after an election.
	loneWait time.Duration
	// modes counts the bank workloads' commits per commit mode.
	modes [len(modes{})]int64
	// orphanLocks is the number of locks left by killed processes. resolveTime is the time until all were resolved.
	orphanLocks int
	resolveTime time.Duration
	// gcTime is the duration of the GC test.
	gcTime time.Duration
	// dumpedKeys is the number of keys that were equal after a dump and a load.
	dumpedKeys int
}

// add logs a bank workload's report and records its violations.
func (r *result) add(name string, report bank.Report) {
	logf("  %s: %d committed, %d aborted, %d unknown, %d wrong, longest stall %v", name, report.Transfers,
		report.Aborted, report.Unknown, len(report.Wrong), report.LongestStall.Round(time.Millisecond))
	for _, w := range report.Wrong {
		r.violations = append(r.violations, name+": "+w)
	}
}

// addModes adds a bank workload's commit counts. Each wanted mode must have at least one commit.
func (r *result) addModes(name string, counts *modes, wanted ...tikvx.CommitMode) {
	for mode := range counts {
		r.modes[mode] += counts[mode].Load()
	}
	for _, mode := range wanted {
		n := counts[mode].Load()
		logf("  %s: %d committed in the mode %v", name, n, mode)
		if n == 0 {
			r.violations = append(r.violations, fmt.Sprintf("%s: no transfer was committed in the mode %v", name, mode))
		}
	}
}

// modesText lists the modes with their numbers of commits.
func (r *result) modesText() string {
	var text []string
	for _, mode := range []tikvx.CommitMode{tikvx.OnePhase, tikvx.AsyncCommit, tikvx.TwoPhase} {
		text = append(text, fmt.Sprintf("%v=%d", mode, r.modes[mode]))
	}
	return strings.Join(text, " ")
}

// runConcurrently starts step in a goroutine. end waits for the step and merges its result into r.
func (r *result) runConcurrently(step func(own *result) error) (end func() error) {
	var own result
	ended := make(chan error, 1)
	go func() { ended <- step(&own) }()
	return func() error {
		err := <-ended
		r.violations = append(r.violations, own.violations...)
		r.transfers += own.transfers
		r.unknown += own.unknown
		r.orphanLocks += own.orphanLocks
		r.resolveTime = max(r.resolveTime, own.resolveTime)
		r.gcTime = max(r.gcTime, own.gcTime)
		return err
	}
}
