package measure

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestMedianMatchesSortedLatencies(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for magnitude := range 63 {
		var h histogram
		latencies := make([]time.Duration, 1+random.IntN(100))
		for i := range latencies {
			latencies[i] = time.Duration(random.Int64N(1 << magnitude))
			h.add(latencies[i])
		}
		slices.Sort(latencies)
		want := latencies[len(latencies)/2]
		if got := h.median(); got > want || got < want-want>>fractionBits || h.count() != int64(len(latencies)) {
			t.Errorf("median %d of %d latencies, want %d of %d", got, h.count(), want, len(latencies))
		}
	}
}
