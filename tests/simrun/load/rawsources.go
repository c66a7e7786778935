package load

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/tikvx/tikvx/ports"
)

// staleReads reports raw reads whose result, a value or absence, comes from no write that could still be in effect.
// Unlike linearizability, this check is valid under every fault. A write takes effect before it returns, unless its
// outcome is unknown or its index is in retried. An attempt without a response may be executed up to maxDelay later.
func staleReads(ops []RegisterOp, retried map[int]bool) (wrong []string) {
	type pair struct {
		key   int
		value string
	}
	// applied maps each write's end time to its start time. sources maps each write's start time to the last time at which
	// it can take effect.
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
			until = until.Add(maxDelay)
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
		if applied[op.Register].maxUntil(op.Began-1) > sources[pair{op.Register, op.Found}].maxUntil(op.Ended) {
			wrong = append(wrong, fmt.Sprintf("key %d shows %q, which a later write has replaced", op.Register, op.Found))
		}
	}
	return wrong
}

// maxStale limits how many stale reads are reported.
const maxStale = 8

// timeline is a list of values, each valid from a given instant.
type (
	timeline []timed
	timed    struct{ at, value ports.Instant }
)

// accumulate sorts the values by time, and replaces each with the running maximum.
func (l timeline) accumulate() {
	slices.SortFunc(l, func(a, b timed) int { return cmp.Compare(a.at, b.at) })
	for i := 1; i < len(l); i++ {
		l[i].value = max(l[i].value, l[i-1].value)
	}
}

// maxUntil returns the maximum value up to an instant, or 0 if there is none. Call accumulate first.
func (l timeline) maxUntil(at ports.Instant) ports.Instant {
	if n := sort.Search(len(l), func(i int) bool { return l[i].at > at }); n > 0 {
		return l[n-1].value
	}
	return 0
}
