package monitor

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// Rounds checks that one round of lock resolution is enough. A request that met locks of finished transactions may be
// retried only when these locks are gone or the request bypasses them, even if their regions change meanwhile. Locks of
// running transactions may remain. So may pessimistic locks, which a delayed request can acquire again. A pessimistic
// lock request need not wait for a store that is too busy to return a transaction's status.
type Rounds struct {
	verdict.Findings
	data    Columns
	sent    attempts
	blocked map[sim.Caller]*blockedCall
}

// blockedCall holds the locks that blocked the latest attempt of a routed call.
type blockedCall struct {
	client *sim.Client
	locks  []blockingLock
}

// blockingLock is a lock that blocked an attempt. alive is set if its transaction may still be running: a status check
// has found that, or the lock is a primary that was written during the attempt's lock wait. busy is set if a store was
// too busy for the status check.
type blockingLock struct {
	key         string
	start       ports.Timestamp
	alive, busy bool
}

// NewRounds returns a monitor of the given data.
func NewRounds(data Columns) *Rounds {
	return &Rounds{data: data, sent: attempts{}, blocked: map[sim.Caller]*blockedCall{}}
}

// Submitted checks an attempt against the locks that blocked the call's previous attempt.
func (m *Rounds) Submitted(a *sim.Attempt) {
	m.sent[a.Caller] = a.Sent
	if e, ok := m.blocked[a.Caller]; ok {
		delete(m.blocked, a.Caller)
		m.checkRetry(a, e)
	}
}

// checkRetry finds the blocking locks that should have been resolved before the retry.
func (m *Rounds) checkRetry(a *sim.Attempt, e *blockedCall) {
	if !a.Header.IsRetry {
		return // skip a new call that reuses the address of a finished call
	}
	_, acquires := a.Request.(*ports.PessimisticLockRequest)
	prewrite, _ := a.Request.(*ports.PrewriteRequest)
	for _, o := range e.locks {
		locked := func(m ports.Mutation) bool { return string(m.Key) == o.key }
		if prewrite != nil && len(prewrite.Mutations) > 0 && !slices.ContainsFunc(prewrite.Mutations, locked) {
			continue // another batch of the commit has reused the worker and its address
		}
		l := m.data.Lock([]byte(o.key))
		if o.alive || o.busy && acquires || l == nil || l.StartTS != o.start || l.Kind == ports.KindPessimisticLock ||
			slices.Contains(a.Header.ResolvedLocks, o.start) || slices.Contains(a.Header.CommittedLocks, o.start) {
			continue
		}
		m.Lapse(verdict.RetryUnresolved, "%s at %v: sends %s again although the lock of %d on %q is still there",
			a.Client.Name(), time.Duration(a.Client.Now()), a.Request.Verb().Command().Name, o.start, o.key)
	}
}

// Answered records the locks and transaction statuses in a reply. It ignores the locks in a late reply to an abandoned
// attempt, because another call may have reused the caller's address.
func (m *Rounds) Answered(a *sim.Attempt, reply ports.Reply) {
	if q, ok := a.Request.(*ports.CheckTxnStatusRequest); ok && len(m.blocked) > 0 {
		m.recordStatus(a.Client, q.LockTS, reply)
	}
	if m.sent.end(a) && ports.FaultOf(reply) == nil {
		m.recordReplyLocks(a, reply)
	}
}

// Unanswered records that an attempt got no reply.
func (m *Rounds) Unanswered(a *sim.Attempt) { m.sent.end(a) }

// recordReplyLocks records the locks in a reply.
func (m *Rounds) recordReplyLocks(a *sim.Attempt, reply ports.Reply) {
	switch r := reply.(type) {
	case *ports.GetReply:
		m.recordLock(a, r.Err)
	case *ports.BatchGetReply:
		for i := range r.Pairs {
			m.recordLock(a, r.Pairs[i].Err)
		}
	case *ports.ScanReply:
		for i := range r.Pairs {
			m.recordLock(a, r.Pairs[i].Err)
		}
	case *ports.PrewriteReply:
		m.recordLocks(a, r.Errors)
	case *ports.PessimisticLockReply:
		m.recordLocks(a, r.Errors)
	case *ports.FlushReply:
		m.recordLocks(a, r.Errors)
	default:
	}
}

// isFinished reports whether a reply proves that the transaction is committed or rolled back.
func isFinished(r *ports.CheckTxnStatusReply) bool {
	return r.Err == nil && r.Lock == nil && r.TTL == 0 && (r.CommitTS != 0 ||
		r.Action == ports.ActionTTLExpireRollback || r.Action == ports.ActionLockNotExistRollback)
}

// recordStatus applies the result of a status check to the transaction's locks that block the client's calls.
func (m *Rounds) recordStatus(c *sim.Client, start ports.Timestamp, reply ports.Reply) {
	r, ok := reply.(*ports.CheckTxnStatusReply)
	f := ports.FaultOf(reply)
	alive, busy := f == nil && ok && !isFinished(r), f != nil && (f.Kind == ports.FaultServerIsBusy || f.Deadline)
	if !alive && !busy {
		return
	}
	for _, e := range m.blocked {
		for i := range e.locks {
			if o := &e.locks[i]; e.client == c && o.start == start {
				o.alive, o.busy = o.alive || alive, o.busy || busy
			}
		}
	}
}

func (m *Rounds) recordLocks(a *sim.Attempt, errs []ports.KeyError) {
	for i := range errs {
		m.recordLock(a, &errs[i])
	}
}

// recordLock records a lock that blocked an attempt.
func (m *Rounds) recordLock(a *sim.Attempt, err *ports.KeyError) {
	if err == nil || err.Kind != ports.KeyLocked || len(err.Lock.Shared) > 0 || err.Lock.Pessimistic() {
		return
	}
	e := m.blocked[a.Caller]
	if e == nil {
		e = &blockedCall{client: a.Client}
		m.blocked[a.Caller] = e
	}
	l := &err.Lock
	alive := l.DurationToLastUpdate > 0 && bytes.Equal(l.Key, l.Primary)
	e.locks = append(e.locks, blockingLock{key: string(l.Key), start: l.StartTS, alive: alive})
}
