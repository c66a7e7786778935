package main

import (
	"fmt"

	"github.com/tikvx/tikvx"
)

// showGCProgress returns an option that shows the progress of a GC round if standard error is a terminal. end clears
// the progress line.
func (t *target) showGCProgress() (watch tikvx.GCOption, end func()) {
	if !isTerminal(t.stderr) {
		return nil, func() {}
	}
	const clear = "\r\x1b[K"
	return tikvx.OnGCProgress(func(p tikvx.GCProgress) {
		state := fmt.Sprintf("%d regions done", p.Regions)
		if p.Wait > 0 {
			state = "this takes " + formatDuration(p.Wait)
		}
		fmt.Fprintf(t.stderr, "%s%s: %s", clear, p.Phase, state)
	}), func() { fmt.Fprint(t.stderr, clear) }
}
