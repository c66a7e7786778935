package measure

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// fractionBits is the number of bits after the leading one that tell buckets apart: a bucket is at most 1/64 of its
// latencies wide.
const fractionBits = 6

// histogram counts latencies. It is small, because a list of all latencies would be most of the measured program's
// heap, and would change how often its garbage is collected. It may be used concurrently.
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

// median returns the least latency of the bucket that has the median, 0 if there are no latencies.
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
