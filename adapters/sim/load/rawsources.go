package load

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/ports"
)

// staleReads reports reads of raw keys whose value, or absence, no write explains that could still take effect. Unlike
// an order of all calls, that holds under every fault. A write takes effect before it is answered, unless it is unknown
// or its index is in retried: an attempt without an answer may be executed up to belated later.
func staleReads(ops []RegisterOp, retried map[int]bool) (wrong []string) {
	type pair struct {
		key   int
		value string
	}
	// applied: by the time of its answer, when a write began. sources: by its beginning, until when it can take effect.
	applied, sources := map[int]timeline{}, map[pair]timeline{}
	for i, op := range ops {
		if op.Kind == RegisterRead || op.NotApplied || op.Kind == RegisterSwap && !op.Unknown && !op.Swapped {
			continue
		}
		until := op.Ended
		switch {
		case op.Ended == 0:
			until = ports.Never
		case op.Unknown || retried[i]:
			until = until.Add(belated)
		}
		at := pair{op.Register, op.New}
		sources[at] = append(sources[at], timed{op.Began, until})
		if !op.Unknown {
			applied[op.Register] = append(applied[op.Register], timed{op.Ended, op.Began})
		}
	}
	for _, l := range applied {
		l.accumulate()
	}
	for _, l := range sources {
		l.accumulate()
	}
	for _, op := range ops {
		if op.Kind != RegisterRead || len(wrong) == maxStale {
			continue
		}
		if applied[op.Register].greatest(op.Began-1) > sources[pair{op.Register, op.Found}].greatest(op.Ended) {
			wrong = append(wrong, fmt.Sprintf("key %d shows %q, which a later write has replaced", op.Register, op.Found))
		}
	}
	return wrong
}

// maxStale is the number of such reads that are reported.
const maxStale = 8

// timeline has values that count from an instant on.
type (
	timeline []timed
	timed    struct{ at, value ports.Instant }
)

// accumulate sorts the values by time, and raises each to the greatest one before it.
func (l timeline) accumulate() {
	slices.SortFunc(l, func(a, b timed) int { return cmp.Compare(a.at, b.at) })
	for i := 1; i < len(l); i++ {
		l[i].value = max(l[i].value, l[i-1].value)
	}
}

// greatest returns the greatest value up to an instant, 0 if there is none. It needs accumulate.
func (l timeline) greatest(at ports.Instant) ports.Instant {
	if n := sort.Search(len(l), func(i int) bool { return l[i].at > at }); n > 0 {
		return l[n-1].value
	}
	return 0
}
