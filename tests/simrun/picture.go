package main

import (
	"fmt"
	"io"
	"os"

	"github.com/tikvx/tikvx/adapters/sim/view"
	"github.com/tikvx/tikvx/tests/simrun/run"
)

// recordedTrace is a trace that also keeps the events of a run.
type recordedTrace struct {
	io.Writer
	view.Log
}

// draw writes a picture that ends with the run's failed checks, and prints its path to standard error.
func (r *recordedTrace) draw(report *run.Report) {
	p := r.Picture(fmt.Sprintf("seed %d, %s", report.Seed, report.Subject))
	p.Caption = report.Dealt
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
