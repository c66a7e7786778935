package limit

import (
	"cmp"
	"time"

	"github.com/tikvx/tikvx/ports"
)

const (
	// backlogStart is the number of repeated rollbacks in flight to a store from which they are paced. minBacklog of them
	// may always be in flight.
	backlogStart, minBacklog = 16, 4
	// backlogTarget is how long a repeated rollback may wait in an overloaded store before fewer are sent. The slot
	// of a failed one rests for as long.
	backlogTarget = 50 * time.Millisecond
)

// IsRollback reports whether a command removes the locks of the sender's own transaction without committing it.
func IsRollback(verb ports.Verb) bool {
	return verb == ports.VerbBatchRollback || verb == ports.VerbPessimisticRollback
}

// backlog paces the rollbacks that a client repeats at a store. The first attempt of a rollback never waits.
//
//	unpaced ──backlogStart in flight──▶ paced ──calmTime without a wait──▶ unpaced
//
// While a region has no leader, each transaction that gives up may leave a rollback, which outlives its caller. Sent
// at once, these would flood the followers during the election, and then the new leader. New transactions would time
// out behind them, and leave further rollbacks. The resolution of unknown commits piles up in the same way when an
// overload begins, so its requests count as repeated rollbacks too ([Request].Deferrable).
//
// The backlog has its own slots, so its requests wait only for each other. The newest goes first, because its locks
// have the longest TTL left.
type backlog struct {
	// size is the number of slots, or 0 while rollbacks are not paced.
	size int
	occupancy
	waiting claimHeap
	// base is the lowest latency of a served rollback, and latency the last one.
	base, latency time.Duration
	// neededAt is when the slots were last found full.
	neededAt ports.Instant
}

func (b *backlog) paced() bool { return b.size > 0 }

// hasRoom reports whether a slot is free. The backlog has at least a quarter as many slots as the store's window for
// writes, so that it also drains during a lasting overload.
func (b *backlog) hasRoom(writes *window) bool {
	return !b.paced() || b.inFlight < max(b.size, int(writes.size*some))
}

// observe records the result of a rollback whose slot was just freed. The slot of one that has failed rests, since the
// next would fail too. Latency removes slots only while the store has a window for writes. Otherwise no caller suffers,
// and a latency that merely varies would slow the backlog down. A short queue shows no latency, but rejects requests.
func (b *backlog) observe(now ports.Instant, r *Request, res result, writes *window) {
	b.endRests(now)
	if r.Verb == ports.VerbResolveLock && res == resultServed {
		// TiKV serves it ahead of its queue (src/storage/txn/commands/mod.rs: priority), so its latency says nothing.
		b.answeredAt = now
		return
	}
	b.noteResult(now, r, res)
	if !b.paced() && b.inFlight >= backlogStart {
		b.size, b.neededAt = backlogStart, now
	}
	latency := max(now.Sub(r.sentAt), 1)
	if res == resultServed {
		b.base, b.latency = min(cmp.Or(b.base, latency), latency), latency
	} else {
		b.rest(now.Add(backlogTarget))
	}
	switch {
	case !b.paced():
	case res == resultRejected:
		b.size = max(int(float64(b.size)/tolerance), minBacklog)
	case writes.active() && latency > b.base*3/2+backlogTarget, writes.trial.running(): // base may include the queue
		b.size = max(b.size-1, minBacklog)
	case res == resultServed && b.waiting.Len() > 0 && latency <= b.base*3/2+maxTarget:
		b.size++
	}
}

// tick frees the slots that no longer count, and ends the pacing when it is no longer needed.
func (b *backlog) tick(now ports.Instant) {
	b.endRests(now)
	switch {
	case b.waiting.Len() > 0:
		b.neededAt = now
		b.age(now, b.latency)
	case now.Sub(b.neededAt) >= calmTime:
		b.size = 0
	}
}
