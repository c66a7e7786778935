package main

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/view"
	"github.com/tikvx/tikvx/tests/simrun/run"
)

// recordedTrace is a trace that also keeps the events. A seed runs its workload and then some scenarios, each on a new
// cluster, so there is a log for each cluster.
type recordedTrace struct {
	io.Writer
	logs []*view.Log
	// last is the time of the previous event. A new cluster's clock starts again.
	last time.Duration
}

// Record implements [view.Recorder].
func (r *recordedTrace) Record(e view.Event) {
	if len(r.logs) == 0 || e.At < r.last {
		r.logs = append(r.logs, &view.Log{})
	}
	r.last = e.At
	r.logs[len(r.logs)-1].Record(e)
}

// draw writes a picture of each cluster, and prints the paths to standard error. Each picture ends with the failed
// checks of the whole seed.
func (r *recordedTrace) draw(report run.Report) {
	for i, log := range r.logs {
		p := log.Picture(fmt.Sprintf("seed %d, %s", report.Seed, report.Workload))
		if i > 0 {
			p.Title = fmt.Sprintf("seed %d, scenario %d", report.Seed, i)
		} else {
			p.Caption = report.Dealt
		}
		end := p.Events[len(p.Events)-1].At
		for _, w := range report.Wrong {
			p.Events = append(p.Events, view.Event{At: end, Kind: view.Failure, Text: w})
		}
		if path, err := p.WriteTemp(); err != nil {
			fmt.Fprintln(os.Stderr, "sim: no picture:", err)
		} else {
			fmt.Fprintln(os.Stderr, "sim: picture", path)
		}
	}
}
