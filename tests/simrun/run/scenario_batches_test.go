package run

import (
	"flag"
	"testing"

	"github.com/stretchr/testify/require"
)

var batchRuns = flag.Uint64("batches", 16, "the number of seeds of the batch scenario")

func TestBatchesShareCommitsUnderFaults(t *testing.T) {
	var sum Report
	runs, last := *batchRuns, MarkSharedUnknown
	if testing.Short() {
		runs, last = 2, MarkSharedCommit
	}
	for n := range runs {
		r := runBatchScenario(n*hotSeeds+2, nil)
		require.Empty(t, r.Wrong, "seed %d", n*hotSeeds+2)
		sum.Add(r)
	}
	for mark := MarkSharedCommit; mark <= last; mark++ {
		t.Log(mark, sum.Marks[mark])
		require.NotZero(t, sum.Marks[mark], "%v", mark)
	}
}
