package batch

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/serial"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Commit describes the commit of a batch, which needs [txn.Params].Shared and FailOnLock.
type Commit struct {
	// Calls are the accepted calls, in the order in which they take effect.
	Calls []*Call
	// Writes must not be modified.
	Writes buffer.Buffer
	// Locks is the set of keys that the commit must lock even if it does not write them, stored as tombstones.
	Locks buffer.Buffer
	// Primary is chosen in advance, so that a call that leaves can name the transaction.
	Primary []byte
	// Reads must be validated.
	Reads serial.ReadSet
	// Within, AbortAt and Deadline are the fields of [txn.Params].
	Within            time.Duration
	AbortAt, Deadline ports.Instant
}

// Close ends the acceptance of runs. It returns the batch's commit, or nil if the batch has finished without one. Calls
// that are still Running keep reading at the batch's start_ts.
func (b *Batch) Close(now ports.Instant) *Commit {
	b.phase, b.rerun = committing, nil
	for _, c := range b.calls {
		if c.batch == b && c.state == Ready {
			b.wake(c, Postponed)
		}
	}
	b.removeInterrupted()
	b.advance()
	written := b.view() // late runs use the view, while the commit uses the buffer
	if len(b.accepted) == 0 {
		b.end()
		return nil
	}
	commit := &Commit{Calls: b.accepted, Writes: b.writes, Locks: b.locks.Take(), Within: b.within()}
	leaveAt := ports.Never
	for _, c := range b.accepted {
		if c.writesAny(b.contested.Commits) { // the first run of a key could not know of the later ones
			c.stayLonger(&b.config.Pace)
		}
		leaveAt, commit.Deadline = min(leaveAt, c.leaveAt), max(commit.Deadline, c.deadline)
		if b.validates(c) {
			commit.Reads.Add(c.keys, c.ranges)
		}
	}
	commit.AbortAt = b.config.Pace.abortAt(now, leaveAt)
	for at := written.Ascend(ports.KeyRange{}); at.Valid(); at.Next() {
		if commit.Primary == nil {
			commit.Primary = at.Key()
		}
		if at.Inserted() && at.Deleted() { // the commit would only check this key
			commit.Locks.Delete(at.Key())
		}
	}
	if commit.Primary == nil {
		locks := commit.Locks.View()
		first := locks.Ascend(ports.KeyRange{})
		commit.Primary = first.Key()
	}
	return commit
}

// validates reports whether the commit validates the reads of an accepted call.
func (b *Batch) validates(c *Call) bool { return c.follows || c.hasTimestamp || b.config.Serializable }

// within returns the shortest limit of the accepted runs, or 0.
func (b *Batch) within() (limit time.Duration) {
	for _, c := range b.accepted {
		if c.within > 0 && (limit == 0 || c.within < limit) {
			limit = c.within
		}
	}
	return limit
}

// removeInterrupted takes back the runs of the accepted calls that have left, and the reruns that may have seen them.
func (b *Batch) removeInterrupted() {
	if !slices.ContainsFunc(b.accepted, func(c *Call) bool { return c.state != Accepted }) {
		return
	}
	all, lostWrites := b.accepted, false
	b.accepted = nil
	b.reset()
	for _, c := range all {
		switch {
		case c.state != Accepted:
			lostWrites = lostWrites || c.hasWrites()
		case c.isRerun && lostWrites:
			b.wake(c, Postponed)
		default:
			b.accepted = append(b.accepted, c)
			b.add(&c.lastRun)
		}
	}
}

// Expire makes the accepted calls leave whose deadlines have passed during the commit. It returns the next such
// deadline.
func (b *Batch) Expire(now ports.Instant) (next ports.Instant) {
	next = ports.Never
	for _, c := range b.accepted {
		switch {
		case c.state != Accepted:
		case c.deadline <= now:
			c.Leave(now)
			b.changed = append(b.changed, c)
		default:
			next = min(next, c.deadline)
		}
	}
	return next
}

// Result is the result of a batch's commit.
type Result struct {
	Outcome txn.Outcome
	// Cause is the key, or else the scanned range, on which the commit was aborted. It is nil if that is not known.
	Cause *serial.Change
	// Unanswered and Since are the results of [txn.Commit.Unanswered].
	Unanswered []ports.KeyRange
	Since      ports.Instant
}

// Finish takes the result of the commit. It returns the batches in which calls try again, and the batch that leaves a
// lane which is no longer blocked. These admit no new calls, which could bring the same trouble, except in a [Lane].
//
// The calls that have caused the abort try again together after a backoff, and so do the others, at once. A single such
// call runs alone, or after a conflict soon does. If the cause is not known, only the calls that follow another
// stay together. An abort names only one locked key, and a batch can have many. So after a second held lock, only the
// calls that share a key stay together.
func (b *Batch) Finish(now ports.Instant, result *Result, random *sm.Rand) (retries []*Batch) {
	calls := slices.DeleteFunc(slices.Clone(b.accepted), func(c *Call) bool { return c.state != Accepted })
	b.noteResult(now, calls, result)
	if result.Outcome.Kind == txn.Aborted {
		retries = b.regroup(now, calls, result, random)
		calls = nil
	}
	if next := b.config.blocked.reopen(b.lane); next != nil && len(next.calls) > 0 {
		retries = append(retries, next)
	}
	b.end()
	b.accepted = nil
	for _, c := range calls {
		switch {
		case result.Outcome.Kind == txn.Committed:
			b.wake(c, Finished)
		case c.hasWrites():
			b.wake(c, Unknown)
		default:
			c.failures++
			b.wake(c, Postponed)
		}
	}
	return retries
}

// regroup divides the calls of an aborted commit.
func (b *Batch) regroup(now ports.Instant, calls []*Call, result *Result, random *sm.Rand) []*Batch {
	failure, isSuspect := &result.Outcome.Failure, b.suspects(result)
	isKnown := slices.ContainsFunc(calls, isSuspect)
	isConflict := failure.Code == sm.FailConflict && result.Cause != nil
	isHeld := b.isHeldLock(result)
	var suspects, others []*Call
	for _, c := range calls {
		switch {
		case !isConflict:
			c.failures++
		case isSuspect(c), c.writesAny(b.contested.Commits):
			c.contends, c.leaveAt = true, c.deadline
		}
		switch {
		case isSuspect(c), !isKnown && c.follows:
			suspects = append(suspects, c)
		case isKnown && (c.contends || !isHeld || !b.followsHeldLock):
			others = append(others, c)
		default:
			b.wake(c, Alone)
		}
	}
	if len(suspects) == 1 && isConflict {
		suspects[0].failures++ // alone, it can wait for a lock
	} else if len(suspects) == 1 {
		b.wake(suspects[0], Alone)
		suspects = nil
	}
	backoff, _ := b.retry.Next(&result.Outcome, now, ports.Never, random)
	if e := failure.KeyError; e != nil && e.ConflictCommitTS != 0 && len(suspects) > 0 {
		backoff /= time.Duration(len(suspects)) // they try as often as they would alone, or single rivals would starve them
	}
	apart, together := New(b.config), New(b.config)
	apart.lane = b.lane // the commit may not have tried their ranges, which therefore stay blocked
	apart.followsHeldLock = isHeld
	together.notBefore, together.retry = now.Add(backoff), b.retry
	return b.repeat(b.repeat(nil, now, others, apart), now, suspects, together)
}

// suspects returns a test for the calls that have caused an abort.
func (b *Batch) suspects(result *Result) func(*Call) bool {
	if cause := result.Cause; cause != nil {
		return func(c *Call) bool { return c.hasWritten(cause.Key) || b.validates(c) && c.hasRead(*cause) }
	}
	if within := b.within(); within > 0 && result.Outcome.Failure.Code == sm.FailTxnTooOld {
		return func(c *Call) bool { return c.within == within }
	}
	return func(c *Call) bool { return slices.ContainsFunc(result.Unanswered, c.writesIn) }
}

// repeat lets calls try again, as far as they may, in the empty batch rest, which it seals. A call of another lane
// joins that lane instead, with the same backoff. repeat appends the batches that calls have joined to retries.
func (b *Batch) repeat(retries []*Batch, now ports.Instant, calls []*Call, rest *Batch) []*Batch {
	for _, c := range calls {
		next := rest
		if l := b.config.blocked.laneOf(c, now); l != nil && l != rest.lane {
			next = l.gathering(b.config)
		}
		start := max(now, next.notBefore, min(rest.notBefore, next.startBy))
		if !c.MayJoin(start, &b.config.Pace) || !next.Add(c, start) {
			b.wake(c, Alone)
			continue
		}
		if next.notBefore, next.retry = start, rest.retry; !slices.Contains(retries, next) {
			retries = append(retries, next)
		}
	}
	rest.phase = sealed
	return retries
}
