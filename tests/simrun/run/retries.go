package run

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// retries records the repeated requests that explain a commit's cost, or the locks that it has left.
type retries struct {
	// polls counts, for the first key of each prewrite, the responses that have reported another transaction's lock.
	polls     map[lockID]int
	mostPolls int
	// primaries has the times of the first and the last request that commits each transaction's primary, until
	// one succeeds.
	primaries map[ports.Timestamp][2]ports.Instant
	// foundNoLock maps a transaction to the time at which its repeated commit has found no lock on the primary. The commit
	// then queries the GC safe point, even if no GC runs, to tell a rollback from a commit record that GC has removed.
	foundNoLock map[ports.Timestamp]ports.Instant
	// unverifiable holds the transactions during whose query PD was down. They may stay unknown and keep their locks.
	unverifiable map[ports.Timestamp]bool
	// failed maps a transaction to the last failed attempt to commit its primary, until a store responds to that commit.
	// The attempt's header and request are no longer valid.
	failed map[ports.Timestamp]sim.Attempt
	// stalled holds the transactions that, graceTime after their first attempt to commit the primary, still waited for an
	// attempt that then failed, or for a lookup in PD.
	stalled map[ports.Timestamp]bool
}

const (
	// maxPolls is how often a prewrite that backs off can meet a lock within the step timeout of a run without faults.
	maxPolls = 16
	// graceTime is how long a commit keeps trying after its caller's deadline, less one backoff.
	graceTime = 4400 * time.Millisecond
	// safePointQueryTime is how long a query of the safe point can take while PD serves: up to four round trips of 1.6 ms,
	// since the query may wait for one that is in flight, and each may also read PD's etcd.
	safePointQueryTime = 4 * 1600 * time.Microsecond
)

func newRetries() retries {
	return retries{
		polls: map[lockID]int{}, primaries: map[ports.Timestamp][2]ports.Instant{},
		foundNoLock: map[ports.Timestamp]ports.Instant{}, unverifiable: map[ports.Timestamp]bool{},
		failed: map[ports.Timestamp]sim.Attempt{}, stalled: map[ports.Timestamp]bool{},
	}
}

func (r *retries) onPrewritten(q *ports.PrewriteRequest, reply *ports.PrewriteReply) {
	if len(reply.Errors) > 0 && reply.Errors[0].Kind == ports.KeyLocked {
		id := lockID{q.StartTS, string(q.Mutations[0].Key)}
		r.polls[id]++
		r.mostPolls = max(r.mostPolls, r.polls[id])
	}
}

func (r *retries) onCommitSubmitted(q *ports.CommitRequest, at ports.Instant) {
	if !q.IsPrimary {
		return
	}
	span, seen := r.primaries[q.StartTS]
	if !seen {
		span[0] = at
	}
	span[1] = at
	r.primaries[q.StartTS] = span
}

func (r *retries) onCommitFailed(q *ports.CommitRequest, err *ports.KeyError, at ports.Instant) {
	span := r.primaries[q.StartTS]
	key, missing := err.MissingLock() // may have a keyspace's prefix
	if missing && bytes.HasSuffix(key, q.Primary) && span[1] > span[0] {
		r.foundNoLock[q.StartTS] = at
	}
}

// onAttemptFailed records a request that has ended with a region error, or without a response.
func (r *retries) onAttemptFailed(a *sim.Attempt, now ports.Instant) {
	q, ok := a.Request.(*ports.CommitRequest)
	if !ok || !q.IsPrimary || a.Dropped() {
		return
	}
	r.failed[q.StartTS] = *a
	if r.pastGrace(q.StartTS, now) {
		r.stalled[q.StartTS] = true
	}
}

// onCommitAnswered records a response without a region error, which ends a stall. A client that has learned that its
// primary is committed must commit the secondaries, however long that took.
func (r *retries) onCommitAnswered(a *sim.Attempt, reply *ports.CommitReply) {
	q, ok := a.Request.(*ports.CommitRequest)
	if !ok || !q.IsPrimary || a.Dropped() {
		return
	}
	delete(r.failed, q.StartTS)
	delete(r.stalled, q.StartTS)
	if reply.Err == nil {
		delete(r.primaries, q.StartTS)
	}
}

// beforeStep records the commits that have not given up, and whose client waits for a lookup until w's next event.
func (r *retries) beforeStep(w *sim.World) {
	for start, a := range r.failed {
		switch {
		case !r.pastGrace(start, w.Next()):
		case a.Dropped():
			delete(r.failed, start)
		case awaitsLookup(w, a.Client):
			r.stalled[start] = true
		}
	}
}

// awaitsLookup reports whether a client waits for PD to locate a region, or to return a store's address.
func awaitsLookup(w *sim.World, c *sim.Client) bool {
	return c.Locating() || slices.ContainsFunc(w.Stores(), func(s ports.Store) bool { return c.AwaitsAddress(s.ID) })
}

// onPDDown records that PD does not serve now, for the commits whose query of the safe point is in flight.
func (r *retries) onPDDown(now ports.Instant) {
	for start, asked := range r.foundNoLock {
		if now.Sub(asked) <= safePointQueryTime {
			r.unverifiable[start] = true
		}
	}
}

// requestsPerKey returns the requests that a key needs for its prewrite, its commit and the longest wait for a lock.
func (r *retries) requestsPerKey() float64 { return float64(2 + min(r.mostPolls, maxPolls)) }

// outlastedGrace reports whether an outage has kept a transaction from committing its primary for as long as the client
// tries after the caller's deadline.
func (r *retries) outlastedGrace(start ports.Timestamp) bool {
	return r.pastGrace(start, r.primaries[start][1])
}

// pastGrace reports whether at is graceTime or more after a transaction's first attempt to commit its primary.
func (r *retries) pastGrace(start ports.Timestamp, at ports.Instant) bool {
	return at.Sub(r.primaries[start][0]) >= graceTime
}
