package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/tests/workload/bank"
)

// result adds the runs up.
type result struct {
	transfers, unknown int
	wrong              []string
	longestStall       time.Duration
	afterElection      time.Duration
	// lone is how long a lone caller waited after an election, at most.
	lone time.Duration
	// modes counts the commits of the banks by their modes.
	modes [len(modes{})]int64
	// deadLocks is the number of locks that killed processes left, and resolved when all were gone.
	deadLocks int
	resolved  time.Duration
	// collected is how long the first round of garbage collection took.
	collected time.Duration
}

// add says how a bank ended; what is wrong with either client's counts.
func (r *result) add(name string, report bank.Report) {
	say("  %s: %d committed, %d aborted, %d unknown, %d wrong, longest stall %v", name, report.Transfers,
		report.Aborted, report.Unknown, len(report.Wrong), report.LongestStall.Round(time.Millisecond))
	for _, w := range report.Wrong {
		r.wrong = append(r.wrong, name+": "+w)
	}
}

// committed says in which modes a bank has committed. Those that are wanted must be among them.
func (r *result) committed(name string, counts *modes, wanted ...tikvx.CommitMode) {
	for mode := range counts {
		r.modes[mode] += counts[mode].Load()
	}
	for _, mode := range wanted {
		n := counts[mode].Load()
		say("  %s: %d committed in the mode %v", name, n, mode)
		if n == 0 {
			r.wrong = append(r.wrong, fmt.Sprintf("%s: no transfer was committed in the mode %v", name, mode))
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

// beside runs a step at the same time as others. end waits for it and adds its result.
func (r *result) beside(step func(own *result) error) (end func() error) {
	var own result
	ended := make(chan error, 1)
	go func() { ended <- step(&own) }()
	return func() error {
		err := <-ended
		r.wrong = append(r.wrong, own.wrong...)
		r.transfers += own.transfers
		r.unknown += own.unknown
		r.deadLocks += own.deadLocks
		r.resolved = max(r.resolved, own.resolved)
		r.collected = max(r.collected, own.collected)
		return err
	}
}
