package main

import (
	"context"
	"io"
	"time"

	"github.com/schollz/progressbar/v3"

	"github.com/tikvx/tikvx"
)

// countRegionsTimeout limits the time for counting a range's regions before a job starts. If it expires, the progress
// bar has no total.
const countRegionsTimeout = 2 * time.Second

// showRangeProgress returns an option that shows a progress bar of processed regions if standard error is a terminal.
// end clears the bar.
func (t *target) showRangeProgress(
	ctx context.Context, admin *tikvx.Admin, r tikvx.KeyRange, description string,
) (watch tikvx.RangeOption, end func()) {
	if !isTerminal(t.stderr) {
		return nil, func() {}
	}
	total := countRegions(ctx, admin, r)
	bar := newBar(t.stderr, total, progressbar.OptionSetDescription(description), progressbar.OptionShowCount(),
		progressbar.OptionSetRenderBlankState(true))
	return tikvx.OnProgress(func(done tikvx.RangeReport) {
		n := done.Regions
		if total > 0 {
			n = min(n, total) // regions may have split since they were counted
		}
		_ = bar.Set(n) // a drawing error does not fail the command
	}), func() { _ = bar.Finish() }
}

// countRegions returns the number of regions in a range, or -1 after an error or timeout.
func countRegions(ctx context.Context, admin *tikvx.Admin, r tikvx.KeyRange) (n int) {
	ctx, cancel := context.WithTimeout(ctx, countRegionsTimeout)
	defer cancel()
	for _, err := range admin.Regions(ctx, r) {
		if err != nil {
			return -1
		}
		n++
	}
	return n
}

// newBar returns a progress bar that is cleared when it finishes.
func newBar(w io.Writer, steps int, opts ...progressbar.Option) *progressbar.ProgressBar {
	return progressbar.NewOptions(steps, append(opts, progressbar.OptionSetWriter(w), progressbar.OptionClearOnFinish(),
		progressbar.OptionSetPredictTime(false), progressbar.OptionSetWidth(40))...)
}

// showProgress blocks until ctx is done. Meanwhile it draws a progress bar if w is a terminal.
func showProgress(ctx context.Context, w io.Writer, length time.Duration, state func() string) {
	if !isTerminal(w) {
		<-ctx.Done()
		return
	}
	const steps = 100
	bar := newBar(w, steps)
	tick := time.NewTicker(max(length/steps, time.Millisecond))
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			_ = bar.Finish() // a drawing error does not fail the command
			return
		case <-tick.C:
			bar.Describe(state())
			_ = bar.Add(1)
		}
	}
}
