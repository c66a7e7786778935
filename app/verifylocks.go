package app

import (
	"bytes"
	"context"
	"slices"
)

// verifyLocks finds out whether a locked key has another value, if the lock on the primary was lost: other clients take
// such a transaction for dead, and remove the locks that they meet. It only tells early what the commit would find.
// The caller has entered the gate.
func (t *Txn) verifyLocks(ctx context.Context, op string) error {
	l := &t.locks
	if !l.doubted.Load() || !l.doubted.Swap(false) || l.held.Len() < 2 {
		return nil
	}
	key, err := t.overwritten(ctx, op)
	switch {
	case err != nil:
		l.doubted.Store(true)
		return err
	case key != nil:
		l.lost.CompareAndSwap(nil, changedSince(t.start, key, l.primary))
	}
	return t.doomed(op)
}

// overwritten returns a locked key whose value has changed since the last lock was taken, nil if there is none.
func (t *Txn) overwritten(ctx context.Context, op string) ([]byte, error) {
	l, c := &t.locks, t.snapshot.client
	now, err := c.timestamp(ctx, op, c.deadline(ctx))
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	keys, locked := l.keys(), min(l.forUpdate, now)
	l.mu.Unlock()
	before, err := t.at(locked).batchGet(ctx, op, slices.Clone(keys))
	if err != nil {
		return nil, err
	}
	after, err := t.at(now).batchGet(ctx, op, slices.Clone(keys))
	if err != nil {
		return nil, err
	}
	for _, k := range keys {
		was, _ := before.Get(k) // no value is empty, so that nil is absent
		if is, _ := after.Get(k); !bytes.Equal(was, is) {
			return k, nil
		}
	}
	return nil, nil
}
