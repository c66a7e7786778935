package run

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHotWritesEndBatchesInEveryWay(t *testing.T) {
	var sum Report
	runs, last := uint64(16), MarkMergedWritesResent
	if testing.Short() {
		runs, last = 2, MarkMergedWriteWithdrawn
	}
	for n := range runs {
		r := runHotWriteScenario(n*hotSeeds+1, nil)
		require.Empty(t, r.Wrong, "seed %d", n*hotSeeds+1)
		sum.Add(r)
	}
	for mark := MarkMergedPuts; mark <= last; mark++ {
		t.Log(mark, sum.Marks[mark])
		require.NotZero(t, sum.Marks[mark], "%v", mark)
	}
}
