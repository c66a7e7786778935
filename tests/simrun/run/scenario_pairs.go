package run

import (
	"fmt"

	"github.com/tikvx/tikvx/tests/simrun/pairs"
)

// runPairs runs a plan of random options and calls, which draws its own cluster and clients. The trace of a failed run
// ends with the reduced plan.
func runPairs(t *trial) {
	plan := pairs.Draw(t.random.Uint64())
	result := pairs.Run(plan, pairs.Config{Trace: t.trace})
	t.Findings, t.Settings, t.Events, t.Hash = result.Findings, plan.Settings(), result.Events, result.Hash
	if len(t.Wrong) > 0 && t.trace != nil {
		fmt.Fprintln(t.trace, plan.Explain())
	}
}
