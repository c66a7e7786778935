package proptest

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/tests/simrun/pairs"
)

// TestPairs runs plans in which any options and calls meet, and checks their safety and progress.
func TestPairs(t *testing.T) {
	divideChecks(t, 10)
	var failed *pairs.Plan
	t.Cleanup(func() {
		if failed != nil {
			t.Logf("reduced:\n%s", failed.Explain())
		}
	})
	rapid.Check(t, func(t *rapid.T) {
		// rapid prefers small numbers, so a single number would often repeat a plan.
		plan := pairs.Draw(rapid.Uint64().Draw(t, "low") ^ rapid.Uint64().Draw(t, "high")<<24)
		if wrong := pairs.Run(plan, pairs.Config{}).Wrong; len(wrong) > 0 {
			failed = plan
			t.Fatal(wrong[0])
		}
	})
}
