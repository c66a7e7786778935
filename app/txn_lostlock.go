package app

import (
	"bytes"
	"context"
	"errors"

	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/txn"
)

// doomed returns the error of a pessimistic transaction that cannot be committed any more, nil as long as it can.
func (t *Txn) doomed(op string) error {
	if t.locks == nil {
		return nil
	}
	f := t.locks.lost.Load()
	if f == nil {
		return nil
	}
	e := failed(context.Background(), op, NotApplied, nil, f)
	e.StartTS = t.start
	return e
}

// rerunDoomed returns whether the transaction is to be run again, if its function returns an error of doomed.
func (t *Txn) rerunDoomed(err error, other *rerun) *rerun {
	if t.locks == nil {
		return other
	}
	var e *Error
	if f := t.locks.lost.Load(); f != nil && errors.As(err, &e) && e.StartTS == t.start && e.Code == failureCodes[f.Code] {
		return &rerun{err: e, outcome: txn.Outcome{Kind: txn.Aborted, Failure: *f}}
	}
	return other
}

// checkLostLocks looks for a locked key that has a new version, if the lock on the primary was lost: other clients take
// such a transaction for dead, and remove the locks that they meet. It only reports early what the commit would find.
// The caller has entered the gate.
func (t *Txn) checkLostLocks(ctx context.Context, op string) error {
	l := t.locks
	if l == nil || !l.unverified.Load() || !l.unverified.Swap(false) || query(l, (*pessimistic.Session).Len) < 2 {
		return nil
	}
	switch key, err := t.overwritten(ctx, op); {
	case errors.Is(err, ErrUnsupported): // the stores return no commit timestamps
	case err != nil:
		l.unverified.Store(true)
		return err
	case key != nil:
		l.lost.CompareAndSwap(nil, t.writeConflict(key))
	}
	return t.doomed(op)
}

// overwritten returns a locked key whose version has changed since the last lock was taken, nil if there is none.
func (t *Txn) overwritten(ctx context.Context, op string) ([]byte, error) {
	l, c := t.locks, t.snapshot.client
	now, err := c.timestamp(ctx, op, c.deadline(ctx))
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	keys, forUpdateTS := l.session.Locked()
	l.mu.Unlock()
	before, err := t.versionsAt(ctx, op, keys, min(forUpdateTS, now), true)
	if err != nil {
		return nil, err
	}
	after, err := t.versionsAt(ctx, op, keys, now, true)
	if err != nil {
		return nil, err
	}
	for _, v := range after {
		if v.CommitTS > forUpdateTS {
			return v.Key, nil
		}
	}
	for i, v := range before { // no key was created, so that after lacks only deleted ones
		if i == len(after) || !bytes.Equal(v.Key, after[i].Key) {
			return v.Key, nil
		}
	}
	return nil, nil
}
