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

// Commit describes the commit of a round.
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
	// Deadline is the last deadline of the calls.
	Deadline ports.Instant
	Terms    Terms
}

// Terms has the parameters in which the commit of a round differs from that of one call.
type Terms struct {
	within  time.Duration
	abortAt ports.Instant
}

// Apply changes the parameters of a commit.
func (t Terms) Apply(p *txn.Params) {
	p.Shared, p.FailOnLock = true, true
	p.Causal = false // commit_ts must follow the timestamps that the functions have requested
	p.Within, p.AbortAt = t.within, t.abortAt
}

// Close ends the runs, and sends the calls without an accepted run back to their queues. It returns the round's commit,
// which needs [Round.Finish]. If there is none, the client is finished with the round. A call that is still Running
// keeps reading at the round's start_ts.
func (r *Round) Close(now ports.Instant) *Commit {
	if r.phase != running {
		return nil
	}
	if c := r.current; c != nil && c.state != Ready {
		r.evict(c)
	}
	r.stopRuns()
	kept := r.accepted
	if i := slices.IndexFunc(kept, func(c *Call) bool { return c.round != r && c.run.hasWrites() }); i >= 0 {
		r.requeue(kept[i:], func(*Call) bool { return true })
		kept = kept[:i]
		r.sum = sumOf(kept)
	}
	r.requeue(r.calls, func(c *Call) bool { return c.state != Accepted })
	r.calls, r.accepted = kept, nil
	if len(kept) == 0 {
		r.release()
		return nil
	}
	return r.commit(now)
}

// evict takes the turn from a function that has used up its allowance. The functions behind it may hang at the same
// obstacle, and would each hold the turn for as long. So they first run again without one.
func (r *Round) evict(slow *Call) {
	slow.round, slow.skipsTurn = nil, true
	if slow.state == Alone {
		slow.state = Outside
	}
	for _, c := range r.calls[r.started:] {
		if c.round == r {
			c.round = nil
			r.queues.wake(c, Outside)
		}
	}
}

// requeue sends those of some calls back to their queues that are still in the round, and for which isSent holds.
func (r *Round) requeue(calls []*Call, isSent func(*Call) bool) {
	for _, c := range calls {
		if c.round == r && isSent(c) {
			r.queues.enqueue(c)
		}
	}
}

// commit describes the commit of a round that has been closed.
func (r *Round) commit(now ports.Instant) *Commit {
	written := r.sum.writes.View()
	commit := &Commit{Calls: slices.Clone(r.calls), Writes: r.sum.writes, Locks: r.sum.locks.Take()}
	terms := &commit.Terms
	terms.abortAt = r.GiveUpAt(now)
	for _, c := range r.calls {
		commit.Deadline = max(commit.Deadline, c.deadline)
		commit.Reads.Add(c.run.keys, c.run.ranges)
		if limit := c.run.Within; limit > 0 && (terms.within == 0 || limit < terms.within) {
			terms.within = limit
		}
	}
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

// Result is the result of a round's commit.
type Result struct {
	Outcome txn.Outcome
	// Cause is the key, or else the scanned range, on which the commit was aborted. It is nil if that is not known.
	Cause *serial.Change
	// Unanswered is the result of [txn.Commit.Unanswered].
	Unanswered []ports.KeyRange
}

// Finish takes the result of the commit, and ends the round. A round that has got no start_ts counts as aborted. Finish
// returns the calls whose keys have caused an abort.
//
// Those calls back off, while the others go ahead. All of them then join only rounds of a quarter of the size, so that
// each soon has a transaction of its own, as behind a mutex. That would not help after a conflict on a key that all
// have written, which therefore leaves the size as it is.
func (r *Round) Finish(now ports.Instant, result *Result, random *sm.Rand) (suspects []*Call) {
	defer r.release()
	calls := slices.DeleteFunc(r.calls, func(c *Call) bool { return c.round != r })
	o := &result.Outcome
	if o.Kind == txn.Aborted {
		suspects = r.blame(calls, now, result, random)
	}
	for _, c := range calls {
		switch {
		case c.round != r:
		case o.Kind == txn.Committed:
			c.round = nil
			r.queues.wake(c, Finished)
		case o.Kind == txn.Unknown && c.run.hasWrites():
			c.round = nil
			r.queues.wake(c, Unknown)
		default:
			r.queues.enqueue(c)
		}
	}
	return suspects
}

// blame lowers the limits of the calls of an aborted round, and lets those back off that have caused the abort.
func (r *Round) blame(calls []*Call, now ports.Instant, result *Result, random *sm.Rand) (suspects []*Call) {
	var conflict []byte
	if result.Cause != nil && result.Outcome.Failure.Code == sm.FailConflict {
		conflict = result.Cause.Key
	}
	isCommon := conflict != nil && !slices.ContainsFunc(calls, func(c *Call) bool {
		return c.run.hasWrites() && !c.run.hasWritten(conflict)
	})
	for _, c := range calls {
		if !isCommon {
			c.limit = max(len(calls)/4, 1)
		}
		if c.state == Accepted && c.run.hasCaused(result) {
			suspects = append(suspects, c)
		}
	}
	if len(suspects) == 0 {
		return nil
	}
	backoff, _ := suspects[0].retry.Next(&result.Outcome, now, ports.Never, random)
	if e := result.Outcome.Failure.KeyError; e != nil && e.ConflictCommitTS != 0 {
		backoff /= time.Duration(len(suspects)) // they try as often as they would alone, or rivals would starve them
	}
	for _, c := range suspects {
		if !isCommon {
			c.limit = min(c.limit, len(suspects))
		}
		c.retry, c.peers = suspects[0].retry, suspects
		c.backOff(conflict, now.Add(backoff))
		r.queues.wake(c, BackingOff)
	}
	return suspects
}
