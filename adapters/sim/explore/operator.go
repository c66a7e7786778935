package explore

import (
	"slices"

	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// An operator is a client without a transaction. Its first step reads the lock on a key. At any later time it aborts
// the lock's transaction (core/lock.Inquiry) through the primary that the lock named. The transaction may have
// abandoned that primary by then.

// target identifies a transaction by the start_ts and primary in one of its locks. The zero value means no transaction.
type target struct {
	start   ports.Timestamp
	primary string
}

// findTarget interns the transaction that holds the lock on a key, and returns its fingerprint.
func (x *Explorer) findTarget(e *engine, key string) uint64 {
	var found target
	if i := slices.IndexFunc(e.locks, func(l lockInfo) bool { return l.key == key }); i >= 0 {
		found = target{e.locks[i].start, e.locks[i].primary}
	}
	fingerprint := fold(digestText(found.primary), uint64(found.start))
	x.targets[fingerprint] = found
	return fingerprint
}

func (t *transition) startInquiry() {
	if t.c.target.start == 0 {
		t.complete(false)
		return
	}
	m := &lock.Inquiry{}
	m.InitAbort(t.c.target.start, []byte(t.c.target.primary), deadline)
	t.start(m)
}

// finishInquiry records the outcome that the operator receives.
func (t *transition) finishInquiry(m *lock.Inquiry) {
	c := t.c
	switch f := m.Failure(); {
	case f.Code == sm.FailRejected: // the key has a lock that names another primary: no outcome is reported
	case f.Failed():
		t.checkFailure("the abort", f)
	default:
		c.answered, c.outcome, c.commitTS = true, txn.Aborted, m.CommitTS()
		if c.commitTS != 0 {
			c.outcome = txn.Committed
		}
	}
	t.complete(false)
}
