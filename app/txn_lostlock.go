package app

import (
	"bytes"
	"context"
	"errors"

	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/txn"
)

// checkCommittable returns an error if the transaction is pessimistic and can no longer commit; see txnLocks.lost.
func (t *Txn) checkCommittable(op string) error {
	if t.locks == nil {
		return nil
	}
	f := t.locks.lost.Load()
	if f == nil {
		return nil
	}
	e := failed(context.Background(), op, NotApplied, nil, f)
	e.StartTS = t.startTS
	return e
}

// retryAfterLostLock returns a cause for Update to retry if err, the result of Update's function, came from
// checkCommittable. Otherwise it returns fallback.
func (t *Txn) retryAfterLostLock(err error, fallback *retryCause) *retryCause {
	if t.locks == nil {
		return fallback
	}
	var e *Error
	f := t.locks.lost.Load()
	if f != nil && errors.As(err, &e) && e.StartTS == t.startTS && e.Code == failureCodes[f.Code] {
		return &retryCause{err: e, outcome: txn.Outcome{Kind: txn.Aborted, Failure: *f}}
	}
	return fallback
}

// checkLostLocks checks whether a locked key has a new version, if the primary's lock was lost since the last check.
// Other clients consider such a transaction dead, and remove its locks when they meet them. The check only reports
// early a conflict that the commit would also detect. The caller has entered the guard.
func (t *Txn) checkLostLocks(ctx context.Context, op string) error {
	l := t.locks
	if l == nil || !l.unverified.Load() || !l.unverified.Swap(false) || withSession(l, (*pessimistic.Session).Len) < 2 {
		return nil
	}
	switch key, err := t.findOverwritten(ctx, op); {
	case errors.Is(err, ErrUnsupported): // the stores are too old to return commit_ts
	case err != nil:
		l.unverified.Store(true)
		return err
	case key != nil:
		l.lost.CompareAndSwap(nil, t.writeConflict(key))
	}
	return t.checkCommittable(op)
}

// findOverwritten returns a locked key that was written or deleted after the transaction's last for_update_ts, or nil
// if there is none.
func (t *Txn) findOverwritten(ctx context.Context, op string) ([]byte, error) {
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
	for i, v := range before { // no key was created, so a key that is missing from after was deleted
		if i == len(after) || !bytes.Equal(v.Key, after[i].Key) {
			return v.Key, nil
		}
	}
	return nil, nil
}
