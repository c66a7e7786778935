package measure

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// fractionBits is the number of bits after the leading 1 bit that select a bucket. A bucket's width is at most 1/64 of
// its latencies.
const fractionBits = 6

// histogram counts latencies. A list of all latencies would dominate the measured program's heap and change how often
// Go's garbage collector runs. A histogram is safe for concurrent use.
type histogram [64 << fractionBits]atomic.Int64

func (h *histogram) add(latency time.Duration) {
	shift := max(0, bits.Len64(uint64(latency))-1-fractionBits)
	h[shift<<fractionBits+int(latency>>shift)].Add(1)
}

func (h *histogram) count() int64 {
	var n int64
	for i := range h {
		n += h[i].Load()
	}
	return n
}

// median returns the lower bound of the bucket that contains the median, or 0 if the histogram is empty.
func (h *histogram) median() time.Duration {
	below := h.count() / 2
	for i := range h {
		if below -= h[i].Load(); below < 0 {
			shift := max(0, i>>fractionBits-1)
			return time.Duration(i-shift<<fractionBits) << shift
		}
	}
	return 0
}
