package batch

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Lane is a series of batches for the calls that write to a blocked range. Each locked key has its own lane, and all
// unresponsive regions share one. A lane's batches take turns with each other, but not with the client's other batches.
type Lane struct {
	// Driver is for the client, which keeps the lane's turns in it.
	Driver any
	// next is the lane's newest batch, or nil if that has finished. Calls join it until it is sealed.
	next *Batch
	// holderAge is how old the transaction that holds the lane's key was at the last abort.
	holderAge time.Duration
}

// blockedRange is a locked key or an unresponsive region that has aborted a shared commit.
type blockedRange struct {
	ports.KeyRange
	lane   *Lane
	expiry ports.Instant
}

// A range counts as blocked until a commit gets past it, or for blockedTime after its last abort. A client keeps the
// newest maxBlocked ranges.
const (
	blockedTime = 10 * time.Second
	maxBlocked  = 256
)

// New calls make the waiting calls of a lane run again at rerunsPerCommitTime, or more often if the lane would
// otherwise try less than triesPerAge times while the lock's age doubles.
const (
	rerunsPerCommitTime = 2
	triesPerAge         = 32
)

// blockedRanges holds the blocked ranges of a client, oldest first.
type blockedRanges struct {
	list []blockedRange
	// unresponsive is the lane of the unresponsive regions.
	unresponsive Lane
}

// noteResult updates the client's blocked ranges with the result of the batch's commit. A region is unresponsive only
// if the commit has made no progress for a commit time, and until it reports a held lock within four. The commits of a
// locked key's lane wait for that lock, so they say nothing about a region.
func (b *Batch) noteResult(now ports.Instant, calls []*Call, result *Result) {
	s := &b.config.blocked
	switch cause := result.Cause; {
	case result.Outcome.Kind == txn.Committed:
		s.unblock(b.lane, calls)
	case len(result.Unanswered) > 0:
		isSilent := now.Sub(result.Since) >= b.config.Pace.times(1) && (b.lane == nil || b.lane == &s.unresponsive)
		for _, region := range result.Unanswered {
			if isSilent || s.index(region) >= 0 {
				s.block(region, &s.unresponsive, now)
			}
		}
	case b.isHeldLock(result) && slices.ContainsFunc(calls, func(c *Call) bool { return c.hasWritten(cause.Key) }):
		isQuick := now < b.config.Pace.TurnEnd(b.progressAt)
		s.list = slices.DeleteFunc(s.list, func(r blockedRange) bool {
			return isQuick && r.lane == &s.unresponsive && r.Contains(cause.Key)
		})
		l := s.block(ports.KeyRange{Start: cause.Key, End: key.Next(cause.Key)}, new(Lane), now)
		l.holderAge = txn.HolderAge(&result.Outcome.Failure.Wait)
	}
}

// isHeldLock reports whether a commit was aborted by the lock of a transaction that is four commit times old. Younger
// locks do not count, since the commits of other clients lock a hot key all the time.
func (b *Batch) isHeldLock(result *Result) bool {
	return result.Cause != nil && txn.HolderAge(&result.Outcome.Failure.Wait) >= b.config.Pace.times(turnWait)
}

// index returns the position of a range in the list, or -1.
func (s *blockedRanges) index(r ports.KeyRange) int {
	return slices.IndexFunc(s.list, func(blocked blockedRange) bool {
		return bytes.Equal(blocked.Start, r.Start) && bytes.Equal(blocked.End, r.End)
	})
}

// block adds a range, whose calls go to the given lane. A range that is blocked already keeps its lane. block
// returns the range's lane.
func (s *blockedRanges) block(r ports.KeyRange, l *Lane, now ports.Instant) *Lane {
	if i := s.index(r); i >= 0 {
		l = s.list[i].lane
		s.list = slices.Delete(s.list, i, i+1)
	} else if len(s.list) == maxBlocked {
		s.list = s.list[1:]
	}
	r = ports.KeyRange{Start: bytes.Clone(r.Start), End: bytes.Clone(r.End)}
	s.list = append(s.list, blockedRange{r, l, now.Add(blockedTime)})
	return l
}

// unblock removes the ranges of a lane to which one of the calls has written.
func (s *blockedRanges) unblock(l *Lane, calls []*Call) {
	s.list = slices.DeleteFunc(s.list, func(r blockedRange) bool {
		return r.lane == l && slices.ContainsFunc(calls, func(c *Call) bool { return c.writesIn(r.KeyRange) })
	})
}

// laneOf returns the lane of a run, or nil if it writes to no blocked range. An unresponsive region takes precedence,
// since it delays a commit, while a lock fails it at once.
func (s *blockedRanges) laneOf(c *Call, now ports.Instant) (l *Lane) {
	for len(s.list) > 0 && s.list[0].expiry <= now {
		s.list = s.list[1:]
	}
	for _, r := range s.list {
		if (l == nil || r.lane == &s.unresponsive) && c.writesIn(r.KeyRange) {
			l = r.lane
		}
	}
	return l
}

// gathering returns the batch of the lane that calls can join.
func (l *Lane) gathering(config *Config) *Batch {
	if b := l.next; b == nil || b.phase != gathering || len(b.calls) == maxCalls {
		l.next = New(config)
		l.next.lane = l
	}
	return l.next
}

// reopen returns the waiting batch of a lane that has no blocked range left, or nil. That batch leaves the lane, since
// the client's other batches may now write the same keys.
func (s *blockedRanges) reopen(l *Lane) *Batch {
	if l == nil || l.next == nil || l.next.phase != gathering ||
		slices.ContainsFunc(s.list, func(r blockedRange) bool { return r.lane == l }) {
		return nil
	}
	b := l.next
	l.next, b.lane, b.phase = nil, nil, sealed
	return b
}

// HasBusyLane reports whether a lane has an unfinished batch. A new call is then no lone call, since it may write the
// keys of that batch.
func (c *Config) HasBusyLane() bool {
	return slices.ContainsFunc(c.blocked.list, func(r blockedRange) bool {
		return r.lane.next != nil && len(r.lane.next.calls) > 0
	})
}

// Lane returns the batch's lane, or nil.
func (b *Batch) Lane() *Lane { return b.lane }

// JoinLane adds a Postponed call to the next batch of its lane, and returns that batch. It returns nil if the call has
// no lane, or if it cannot wait for that batch and so becomes Alone.
func (c *Call) JoinLane(config *Config, now ports.Instant) *Batch {
	if c.lane == nil {
		return nil
	}
	b := c.lane.gathering(config)
	// Alone, a new call would not back off, so it shortens the batch's backoff. But all calls of the batch then run
	// again, so that the wait must grow to keep the cost of each new call constant. It stays far below the lock's age,
	// or the batch would miss the gaps between a series of locks.
	wait := min(config.Pace.times(1+time.Duration(len(b.calls)/rerunsPerCommitTime)), c.lane.holderAge/triesPerAge)
	b.notBefore = min(b.notBefore, max(min(now.Add(wait), halfway(now, c.leaveAt)), now.Add(config.Pace.times(1))))
	if !c.MayJoin(max(now, b.notBefore), &config.Pace) {
		c.state = Alone
		return nil
	}
	b.Add(c, now)
	return b
}
