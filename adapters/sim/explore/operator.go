package explore

import (
	"slices"

	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// An operator has no transaction. It lists the lock on a key in its first step, and at any time later aborts that
// lock's transaction (core/lock.Inquiry) through the primary that it has seen, which may have been given up by then.

// target names a transaction as its lock does. The zero value is none.
type target struct {
	start   ports.Timestamp
	primary string
}

// sight returns the fingerprint of the transaction that has the lock on a key.
func (x *Explorer) sight(e *engine, key string) uint64 {
	var found target
	if i := slices.IndexFunc(e.locks, func(l held) bool { return l.key == key }); i >= 0 {
		found = target{e.locks[i].start, e.locks[i].primary}
	}
	fingerprint := fold(digestText(found.primary), uint64(found.start))
	x.targets[fingerprint] = found
	return fingerprint
}

func (t *turn) startInquiry() {
	if t.c.target.start == 0 {
		t.complete(false)
		return
	}
	m := &lock.Inquiry{}
	m.InitAbort(t.c.target.start, []byte(t.c.target.primary), deadline)
	t.start(m)
}

// inquired notes the outcome that the operator is told.
func (t *turn) inquired(m *lock.Inquiry) {
	c := t.c
	switch f := m.Failure(); {
	case f.Code == sm.FailRejected: // the key has a lock that names another primary: no outcome is reported
	case f.Failed():
		t.judge("the abort", f)
	default:
		c.answered, c.outcome, c.commitTS = true, txn.Aborted, m.CommitTS()
		if c.commitTS != 0 {
			c.outcome = txn.Committed
		}
	}
	t.complete(false)
}
