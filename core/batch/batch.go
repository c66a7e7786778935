package batch

import (
	"cmp"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/serial"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// A batch has at most maxCalls calls. Its accepted runs write at most maxBytes, and have at most maxReads reads.
const (
	maxCalls = 1024
	maxBytes = 1 << 20
	maxReads = 1 << 16
)

// Config holds what all batches of a client have in common.
type Config struct {
	// Serializable is set if the calls are serializable transactions.
	Serializable bool
	// TxnSize is the client's limit on the size of a transaction's writes, or 0.
	TxnSize int
	Pace    Pace
	blocked blockedRanges
}

// Batch is one attempt to commit several calls together.
//
//	gathering ──Seal──▶ sealed ──Start──▶ running ──Close──▶ committing ──Finish──▶ finished
//	    └─────────────────┴──Dissolve────────┴──Close, if no run is accepted───────────▲
type Batch struct {
	// Driver is for the client, which finds the batch's goroutine by it.
	Driver any

	config *Config
	// lane is nil unless the batch is for calls that write to blocked ranges.
	lane  *Lane
	phase phase
	calls []*Call
	// changed lists the calls whose callers must be woken.
	changed []*Call

	// unfinished counts the calls that are Ready or Running. rerun is the one of them that runs again, or nil.
	unfinished int
	rerun      *Call
	// waiting has the calls that were Waiting, by age. accepted has those that were Accepted, in the order in which they
	// take effect. A call that leaves stays in these lists.
	waiting, accepted []*Call
	contents
	// contested is the set of the keys, stored as tombstones, of the runs that would conflict with an earlier run if they
	// ran alone, and of those that were too late or too large.
	contested buffer.Buffer

	// notBefore is the end of the batch's backoff. retry computes the backoff of the batch that repeats this one.
	notBefore ports.Instant
	retry     txn.Retry
	// followsHeldLock is set if the batch has the other calls of a commit that a held lock has aborted.
	followsHeldLock bool
	// startBy is the latest start that leaves each call enough time, and leaveAt the earliest [Call].leaveAt.
	startBy, leaveAt ports.Instant
	// startedAt is the instant of Start, and progressAt that of the last run's end.
	startedAt, progressAt ports.Instant
	// closeBy is the latest end of the phase running. It is Never while no call waits for the commit. patience is how long
	// the batch then waits for the next run to end.
	closeBy  ports.Instant
	patience time.Duration
}

// contents is the sum of the accepted runs.
type contents struct {
	// writes has the last write of each key. locks is the set of the locked keys, stored as tombstones.
	writes, locks buffer.Buffer
	// frozen is a view of writes, unless it is empty.
	frozen buffer.View
	reads  int
}

type phase uint8

const (
	gathering phase = iota
	sealed
	running
	committing
	finished
)

// New returns an empty batch.
func New(config *Config) *Batch {
	b := &Batch{config: config, startBy: ports.Never, leaveAt: ports.Never, closeBy: ports.Never}
	b.reset()
	return b
}

// Add adds a call that [Call.MayJoin]. It returns false if the batch is full or sealed.
func (b *Batch) Add(c *Call, now ports.Instant) bool {
	if b.phase != gathering || len(b.calls) == maxCalls {
		return false
	}
	c.state, c.batch, c.lane, c.place, c.lastRun = Queued, b, nil, len(b.calls), lastRun{}
	b.calls = append(b.calls, c)
	b.startBy, b.leaveAt = min(b.startBy, halfway(now, c.leaveAt)), min(b.leaveAt, c.leaveAt)
	return true
}

// Calls returns the calls that have joined the batch. The caller must not modify the list.
func (b *Batch) Calls() []*Call { return b.calls }

// TakeChanged returns the calls that have stopped waiting since it was last called.
func (b *Batch) TakeChanged() []*Call {
	changed := b.changed
	b.changed = nil
	return changed
}

// StartBetween returns when the batch's backoff ends, and when it must stop waiting for earlier batches.
func (b *Batch) StartBetween() (earliest, latest ports.Instant) { return b.notBefore, b.startBy }

// Seal must precede the request for start_ts. It returns the deadline of that request.
func (b *Batch) Seal() ports.Instant {
	b.phase = sealed
	return b.leaveAt
}

// Dissolve postpones the calls of a batch that has got no start_ts. It does nothing after Start.
func (b *Batch) Dissolve() {
	if b.phase > sealed {
		return
	}
	b.end()
	for _, c := range b.calls {
		if c.state == Queued {
			c.failures++
			b.wake(c, Postponed)
		}
	}
}

// Start makes the calls Ready, once the batch has its start_ts. Until the returned instant, a run may wait for another
// run's read of the same key. Afterwards it must read by itself, since that request may be stuck on another key.
func (b *Batch) Start(now ports.Instant) (shareReadsUntil ports.Instant) {
	b.phase, b.startedAt, b.progressAt = running, now, now
	b.changed = slices.Grow(b.changed, len(b.calls))
	for _, c := range b.calls {
		if c.state == Queued {
			b.unfinished++
			b.wake(c, Ready)
		}
	}
	return min(now.Add(b.config.Pace.times(runWait)), halfway(now, b.leaveAt))
}

// CloseAt returns when to call [Batch.Close], after Start. Each End and Leave can change the result.
func (b *Batch) CloseAt() ports.Instant {
	switch {
	case b.unfinished == 0:
		return 0
	case b.closeBy == ports.Never:
		return ports.Never
	}
	return min(b.closeBy, b.progressAt.Add(b.patience))
}

// end marks the batch as finished.
func (b *Batch) end() {
	if b.phase = finished; b.lane != nil && b.lane.next == b {
		b.lane.next = nil
	}
}

func (b *Batch) wake(c *Call, s State) {
	c.state = s
	b.changed = append(b.changed, c)
}

// endRun is called when a call stops being Ready or Running.
func (b *Batch) endRun(c *Call, now ports.Instant) {
	b.unfinished--
	b.progressAt = now
	if b.rerun == c {
		b.rerun = nil
	}
}

// offer takes a run that needs the commit.
func (b *Batch) offer(c *Call, now ports.Instant) {
	pace := &b.config.Pace
	if b.writesSameKey(c) || b.config.Serializable && b.sharesKey(c) { // alone, it would conflict with that run
		c.stayLonger(pace)
		b.contest(c)
	}
	if l := b.config.blocked.laneOf(c, now); l != nil && l != b.lane {
		c.state, c.lane = Postponed, l
		c.stayLonger(pace)
		return
	}
	switch {
	case b.phase != running:
		b.reject(c)
		return
	case !c.mayCommit(now, pace):
		b.contest(c)
		c.state = Alone
		return
	case b.closeBy == ports.Never: // other functions may be as slow as the first
		b.closeBy, b.patience = now.Add(pace.times(longestWait)), max(pace.times(runWait), now.Sub(b.startedAt))
	}
	b.closeBy = min(b.closeBy, halfway(now, c.leaveAt))
	if c.isRerun {
		c.keys = slices.DeleteFunc(c.keys, func(k serial.KeyRead) bool { return b.writes.Commits(k.Key) }) // not stored
		b.accept(c)
		return
	}
	c.state = Waiting
	i, _ := slices.BinarySearchFunc(b.waiting, c.place, func(w *Call, place int) int { return w.place - place })
	b.waiting = slices.Insert(b.waiting, i, c)
}

// advance accepts the waiting runs, until one of them must run again.
func (b *Batch) advance() {
	for b.rerun == nil && len(b.waiting) > 0 {
		c := b.waiting[0]
		b.waiting = b.waiting[1:]
		switch {
		case c.state != Waiting:
		case !b.isStale(c):
			b.accept(c)
		case b.phase != running:
			b.wake(c, Postponed)
		default:
			b.rerun, c.isRerun = c, true
			b.unfinished++
			b.wake(c, Ready)
		}
	}
}

// isStale reports whether a first run has read or inserted a key that an accepted run has written.
func (b *Batch) isStale(c *Call) bool {
	for i := range c.keys {
		if b.writes.Commits(c.keys[i].Key) {
			return true
		}
	}
	for i := range c.ranges {
		written := b.view()
		if at := written.Ascend(c.ranges[i].Range); at.Valid() {
			return true
		}
	}
	for at := c.writes.Ascend(ports.KeyRange{}); at.Valid(); at.Next() {
		if at.Inserted() && b.writes.Commits(at.Key()) {
			return true
		}
	}
	return false
}

// accept adds a run that is not stale, if it fits.
func (b *Batch) accept(c *Call) {
	size := b.writes.Size() + b.locks.Size() + c.writes.Size() + c.locks.Size()
	c.follows = c.isRerun
	for key := range c.writtenKeys {
		if value, state := b.writes.Get(key); state != buffer.Absent {
			c.follows = true
			if c.writes.Has(key) {
				size -= len(key) + len(value)
			}
		}
		c.follows = c.follows || b.locks.Commits(key)
	}
	if size > min(maxBytes, cmp.Or(b.config.TxnSize, maxBytes)) || b.reads+len(c.keys)+len(c.ranges) > maxReads {
		b.reject(c)
		return
	}
	c.state, b.accepted = Accepted, append(b.accepted, c)
	b.add(&c.lastRun)
}

// reject ends a run that is too late or too large for the batch.
func (b *Batch) reject(c *Call) {
	c.failures++
	if b.sharesKey(c) {
		b.wake(c, Postponed)
	} else {
		b.wake(c, Alone)
	}
	b.contest(c)
}

// sharesKey reports whether a run has read or written a key that an earlier run has written.
func (b *Batch) sharesKey(c *Call) bool { return c.isRerun || b.isStale(c) || b.writesSameKey(c) }

// writesSameKey reports whether a run has written or locked a key that an earlier run has written.
func (b *Batch) writesSameKey(c *Call) bool {
	return c.writesAny(b.writes.Commits) || c.writesAny(b.contested.Commits)
}

// contest adds the keys of a run to the contested ones, unless the run fits into no batch.
func (b *Batch) contest(c *Call) {
	if c.writes.Size() <= maxBytes {
		for key := range c.writtenKeys {
			b.contested.Delete(key)
		}
	}
}

// reset removes all runs.
func (s *contents) reset() {
	*s = contents{}
	s.writes.Reset(&buffer.Limits{EmptyValues: true}) // each run has checked its own limits
}

// add applies a run. The buffer keeps the existence check of a key whose first write is an insertion.
func (s *contents) add(r *lastRun) {
	s.frozen, s.reads = buffer.View{}, s.reads+len(r.keys)+len(r.ranges)
	for at := r.writes.Ascend(ports.KeyRange{}); at.Valid(); at.Next() {
		switch {
		case at.Inserted():
			s.writes.Insert(at.Key(), at.Value())
		case !at.Deleted():
			s.writes.Set(at.Key(), at.Value())
		}
		if at.Deleted() {
			s.writes.Delete(at.Key())
		}
	}
	for at := r.locks.Ascend(ports.KeyRange{}); at.Valid(); at.Next() {
		s.locks.Delete(at.Key())
	}
}

// view returns the writes of the accepted runs.
func (s *contents) view() buffer.View {
	if s.frozen.Len() == 0 && s.writes.Len() > 0 {
		s.frozen = s.writes.View()
	}
	return s.frozen
}
