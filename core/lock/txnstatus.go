package lock

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// txnStatus is the status of a transaction that holds a blocking lock.
type txnStatus struct {
	kind statusKind
	// commitTS is set for statusCommitted. A check sets remainingTTL for statusAlive and statusPushed, never to 0.
	commitTS     ports.Timestamp
	remainingTTL time.Duration
	// ttl is the TTL field from which remainingTTL was computed. It is 0 with noPrimary.
	ttl uint64
	// noPrimary is set if the primary key has neither a lock nor a record. The transaction then counts as alive only
	// because the blocking lock has not expired.
	noPrimary bool
}

type statusKind uint8

const (
	// statusUnknown: the status has not been checked, or the primary shows none (see statusQuery.keepMissing).
	statusUnknown statusKind = iota
	// statusCommitted and statusRolledBack are final.
	statusCommitted
	statusRolledBack
	// statusAlive: the transaction may still commit.
	statusAlive
	// statusPushed: the transaction is alive, and its min_commit_ts is above the caller's timestamp.
	statusPushed
	// statusOrphaned: the lock is a stale pessimistic lock that can be removed. Its transaction may still be alive and
	// commit.
	statusOrphaned
)

// statusFromCache converts an entry of the transaction status cache.
func statusFromCache(s sm.TxnStatus) txnStatus {
	if s.CommitTS > 0 {
		return txnStatus{kind: statusCommitted, commitTS: s.CommitTS}
	}
	return txnStatus{kind: statusRolledBack}
}

// isFinal reports whether the transaction has been committed or rolled back.
func (v *txnStatus) isFinal() bool { return v.kind == statusCommitted || v.kind == statusRolledBack }

func (v *txnStatus) fingerprint(h *sm.Hash) {
	h.Uint(uint64(v.kind))
	h.TS(v.commitTS)
	h.Uint(uint64(v.remainingTTL))
	h.Uint(v.ttl)
	h.Bool(v.noPrimary)
}
