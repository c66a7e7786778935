package run

import (
	"fmt"
	"io"

	"github.com/tikvx/tikvx/tests/simrun/pairs"
)

// runPairs runs the seed's plan of random options and calls, and returns the violations. The trace of a failed run ends
// with the reduced plan.
func runPairs(seed uint64, trace io.Writer) []string {
	plan := pairs.Draw(seed)
	wrong := pairs.Run(plan, pairs.Config{Trace: trace}).Wrong
	if len(wrong) > 0 && trace != nil {
		fmt.Fprintln(trace, plan.Explain())
	}
	return wrong
}
