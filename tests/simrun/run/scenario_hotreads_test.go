package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHotReadsEndBatchesInEveryWay(t *testing.T) {
	var sum Report
	runs, last := uint64(16), MarkRepeatedBatch
	if testing.Short() {
		runs, last = 2, MarkMergedMixed
	}
	for n := range runs {
		r := runHotReadScenario(n*hotSeeds+3, nil)
		require.Empty(t, r.Wrong, "seed %d", n*hotSeeds+3)
		sum.Add(r)
	}
	for mark := MarkMerged; mark <= last; mark++ {
		t.Log(mark, sum.Marks[mark])
		require.NotZero(t, sum.Marks[mark], "%v", mark)
	}
}
