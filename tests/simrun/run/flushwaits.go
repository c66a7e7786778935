package run

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// maxFlushWait is how long a flush waits for a pessimistic lock, according to the manual. No store detects a deadlock
// between a flush and a pessimistic transaction, so other calls that need the keys of either may wait as long.
const maxFlushWait = 5 * time.Second

// flushWaits maps the start_ts of a pipelined transaction to the first and the last time that its flushes met a
// pessimistic lock.
type flushWaits map[ports.Timestamp][2]ports.Instant

func (f flushWaits) record(q *ports.FlushRequest, r *ports.FlushReply, now ports.Instant) {
	if !slices.ContainsFunc(r.Errors, func(e ports.KeyError) bool { return e.Lock.Pessimistic() }) {
		return
	}
	wait, known := f[q.StartTS]
	if !known {
		wait[0] = now
	}
	wait[1] = now
	f[q.StartTS] = wait
}

// since returns the longest time after began for which one flush has waited, up to maxFlushWait.
func (f flushWaits) since(began ports.Instant) (longest time.Duration) {
	for _, wait := range f {
		longest = max(longest, wait[1].Sub(max(wait[0], began)))
	}
	return min(longest, maxFlushWait)
}
