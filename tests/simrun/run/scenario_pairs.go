package run

import (
	"fmt"

	"github.com/tikvx/tikvx/tests/simrun/pairs"
)

// runPairs runs a plan of random options and calls, which draws its own cluster and clients. The trace of a failed run
// ends with the reduced plan.
func runPairs(t *trial) {
	plan := pairs.Draw(t.random.Uint64())
	t.Findings = pairs.Run(plan, pairs.Config{Trace: t.trace}).Findings
	if len(t.Wrong) > 0 && t.trace != nil {
		fmt.Fprintln(t.trace, plan.Explain())
	}
}
