package monitor

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// lockExpiry is the physical time, in milliseconds, after which a lock is expired
// (src/storage/txn/actions/check_txn_status.rs).
type lockExpiry int64

// recordLock records the expiry of a lock that was returned to a client. The earliest expiry per transaction is kept.
func (m *Invariants) recordLock(l *ports.Lock) {
	for i := range l.Shared {
		m.recordLock(&l.Shared[i])
	}
	if len(l.Shared) > 0 || l.TTL == 0 { // a TTL of 0 means that the reply has no TTL
		return
	}
	end := lockExpiry(l.StartTS.Physical() + int64(l.TTL))
	if first, ok := m.expiries[l.StartTS]; !ok || end < first {
		m.expiries[l.StartTS] = end
	}
}

// recordLockError records the lock of a KeyLocked error, and ignores other errors.
func (m *Invariants) recordLockError(err *ports.KeyError) {
	if err != nil && err.Kind == ports.KeyLocked {
		m.recordLock(&err.Lock)
	}
}

func (m *Invariants) recordPairLocks(pairs []ports.Pair) {
	for i := range pairs {
		m.recordLockError(pairs[i].Err)
	}
}

// recordReplyLocks records all locks in a reply.
func (m *Invariants) recordReplyLocks(reply ports.Reply) {
	switch r := reply.(type) {
	case *ports.GetReply:
		m.recordLockError(r.Err)
	case *ports.BatchGetReply:
		m.recordLockError(r.Err)
		m.recordPairLocks(r.Pairs)
	case *ports.ScanReply:
		m.recordLockError(r.Err)
		m.recordPairLocks(r.Pairs)
	case *ports.PrewriteReply:
		for i := range r.Errors {
			m.recordLockError(&r.Errors[i])
			if l := &r.Errors[i].Lock; r.Errors[i].Kind == ports.KeyLocked && l.TTL == 0 {
				// A TTL of 0 means that the prewriting transaction holds another lock that guards this key. The owner of the
				// blocking lock has therefore finished or must be rolled back, so its lock counts as expired.
				m.expiries[l.StartTS] = lockExpiry(l.StartTS.Physical())
			}
		}
	case *ports.FlushReply:
		for i := range r.Errors {
			m.recordLockError(&r.Errors[i])
		}
	case *ports.PessimisticLockReply:
		for i := range r.Errors {
			m.recordLockError(&r.Errors[i])
		}
	case *ports.CheckTxnStatusReply:
		if r.Err != nil && r.Err.Kind == ports.KeyPrimaryMismatch {
			m.recordLock(&r.Err.Lock) // the key that was named as the primary has a shared lock
		}
	case *ports.ScanLockReply:
		for i := range r.Locks {
			m.recordLock(&r.Locks[i])
		}
	default:
	}
}

// defaultLockTTL is the lock TTL of a small transaction (client-go: defaultLockTTL). LocksLive overrides it.
const defaultLockTTL = 3 * time.Second

// LocksLive sets the minimum TTL of the clients' locks. Call it before the first request.
func (m *Invariants) LocksLive(ttl time.Duration) { m.minTTL = ttl }

// checkRollbackIfNotExist finds a request that sets RollbackIfNotExist before any lock of the transaction has
// expired. Such a request is premature, because the primary's prewrite may still be in flight (client-go:
// getTxnStatusFromLock). A client that queries the outcome of a commit has seen no lock, and must wait for the minimum
// TTL. GC and DeleteRange, which ask at the greatest timestamp, need not wait.
func (m *Invariants) checkRollbackIfNotExist(q *ports.CheckTxnStatusRequest) {
	end, met := m.expiries[q.LockTS]
	if !met { // a lock that another client sees later does not bind the sender of this query
		end = lockExpiry(q.LockTS.Physical() + m.minTTL.Milliseconds())
		m.expiries[q.LockTS] = end
	}
	if q.RollbackIfNotExist && q.CurrentTS != ports.MaxTimestamp && int64(end) >= m.allocated().Physical() {
		m.Lapse(verdict.EarlyRollback,
			"%d is to be rolled back unless it is found, and no client has seen an expired lock of it", q.LockTS)
	}
}

// Locking finds a prewrite whose locks would already be expired when written. A client that met such a lock could
// roll back the transaction at once (client-go: keepAlive and txnLockTTL). at is the send time.
func (m *Invariants) Locking(q *ports.PrewriteRequest, at ports.Instant) {
	t := m.txn(q.StartTS)
	if t.began == 0 {
		t.began = at
	}
	t.newLockTTL = max(t.newLockTTL, time.Duration(q.TTL)*time.Millisecond-m.age(q.StartTS, at))
	if age := at.Sub(t.began).Milliseconds(); int64(q.TTL) < age {
		m.Lapse(verdict.ShortTTL, "%d locks keys for %d ms after its start, which is %d ms ago", q.StartTS, q.TTL, age)
	}
}

// Acquiring is like Locking, for a pessimistic lock request.
func (m *Invariants) Acquiring(q *ports.PessimisticLockRequest, at ports.Instant) {
	m.Locking(&ports.PrewriteRequest{StartTS: q.StartTS, TTL: q.TTL}, at)
}

// heartbeatGrace is how long after its locks expire a transaction may still be without a heartbeat. The client needs
// this time, because it may have to locate the primary's region first.
const heartbeatGrace = 600 * time.Millisecond

// Locked records the reply to a prewrite. Once the primary is locked, the client must extend its TTL with heartbeats.
func (m *Invariants) Locked(q *ports.PrewriteRequest, r *ports.PrewriteReply, at ports.Instant) {
	t := m.txn(q.StartTS)
	holds := func(mu ports.Mutation) bool { return string(mu.Key) == string(q.Primary) }
	if t.lockedAt == 0 && r.Region() == nil && len(r.Errors) == 0 && slices.ContainsFunc(q.Mutations, holds) {
		t.lockedAt, t.ttl = at, time.Duration(q.TTL)*time.Millisecond
	}
}

// Clock records that PD's clock had reached ts by the given instant. The largest offset from the simulated clock is
// kept. Call it when the run begins, since a timestamp that the monitor sees late understates a transaction's age.
func (m *Invariants) Clock(ts ports.Timestamp, at ports.Instant) {
	m.now, m.clockOffset = at, max(m.clockOffset, physical(ts)-time.Duration(at))
}

// age returns the age of a transaction at the given instant, by PD's clock.
func (m *Invariants) age(start ports.Timestamp, at ports.Instant) time.Duration {
	m.Clock(m.allocated(), at)
	return time.Duration(at) + m.clockOffset - physical(start)
}

// physical returns the physical part of a timestamp.
func physical(ts ports.Timestamp) time.Duration {
	return time.Duration(ts.Physical()) * time.Millisecond
}

// ttlTolerance is how far a heartbeat's TTL may exceed the limit, because transaction ages are estimates.
const ttlTolerance = 20 * time.Millisecond

// Renewed records a heartbeat and checks its TTL. It finds a TTL that has already expired: a store keeps the larger
// TTL, so the heartbeat would have no effect (src/storage/txn/commands/txn_heart_beat.rs). It also finds a remaining
// TTL that exceeds both a new lock's TTL and three times the transaction's age: if the client crashed, its locks would
// block other transactions for that long.
func (m *Invariants) Renewed(q *ports.TxnHeartBeatRequest, at ports.Instant) {
	t := m.txn(q.StartTS)
	t.beatPending = true
	if age := at.Sub(t.began).Milliseconds(); t.began != 0 && int64(q.AdviseLockTTL) < age {
		m.Lapse(verdict.ShortTTL, "%d asks for a life of %d ms after its start, which is %d ms ago", q.StartTS,
			q.AdviseLockTTL, age)
	}
	age := m.age(q.StartTS, at)
	ttl := time.Duration(q.AdviseLockTTL)*time.Millisecond - age
	if t.newLockTTL > 0 && ttl > max(t.newLockTTL, 3*age)+ttlTolerance {
		m.Lapse(verdict.LongTTL, "%d asks for another %v, %v after its start; its new locks live for %v", q.StartTS, ttl,
			age, t.newLockTTL)
	}
}

// Prolonged records the lock's TTL from a heartbeat's reply.
func (m *Invariants) Prolonged(q *ports.TxnHeartBeatRequest, r *ports.TxnHeartBeatReply, at ports.Instant) {
	t := m.txn(q.StartTS)
	t.primaryGone = t.primaryGone || r.Err != nil && r.Err.Kind == ports.KeyTxnNotFound
	if r.Err == nil && t.lockedAt != 0 {
		t.beatPending, t.lockedAt, t.ttl = false, at, t.began.Add(time.Duration(r.TTL)*time.Millisecond).Sub(at)
	}
}

// Working finds a transaction that is still running although its locks may have expired and it has sent no heartbeat
// (client-go: ttlManager.keepAlive).
func (m *Invariants) Working(start ports.Timestamp, at ports.Instant) {
	t := m.txn(start)
	if t.lockedAt != 0 && !t.beatPending && at.Sub(t.lockedAt) > t.ttl+heartbeatGrace {
		m.Lapse(verdict.NoHeartbeat, "the lock of %d was to live for %v, %v ago, and is not kept alive", start, t.ttl,
			at.Sub(t.lockedAt))
	}
}
