package app

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// Exists reports whether a key has a value. The store does not send the value, except with [CacheReads] and at
// [ports.MaxTimestamp]. For small values [Snapshot.Get] is cheaper.
func (s *Snapshot) Exists(ctx context.Context, key []byte) (_ bool, err error) {
	const op = "exists"
	defer s.client.observe(&ctx, &err, op, 1, s.options.cost).end(&err)
	if err := s.checkGet(ctx, op, key); err != nil {
		return false, err
	}
	return s.exists(ctx, op, key)
}

// Exists reports whether a key has a value as the transaction sees it; see [Snapshot.Exists]. It counts as a read of
// the key, like [Txn.Get].
func (t *Txn) Exists(ctx context.Context, key []byte) (_ bool, err error) {
	const op = "exists"
	c := t.snapshot.client
	defer c.observe(&ctx, &err, op, 1, t.snapshot.options.cost).end(&err)
	if err := c.checkCall(ctx, op, txnKeys); err != nil {
		return false, err
	}
	if err := c.checkKey(op, key); err != nil {
		return false, err
	}
	if err := t.enterRead(op); err != nil {
		return false, err
	}
	defer t.guard.leaveRead()
	if err := t.checkLostLocks(ctx, op); err != nil {
		return false, err
	}
	if _, state := t.getLocal(key); state != buffer.Absent {
		return state == buffer.Present, nil
	}
	if t.flusher != nil {
		if own, rest, err := t.flusher.lookup(ctx, op, [][]byte{key}); err != nil || len(rest) == 0 {
			return len(own) > 0, err
		}
	}
	return t.snapshot.exists(ctx, op, key)
}

// exists scans the range that holds only k, because TiKV's Get cannot omit the value.
func (s *Snapshot) exists(ctx context.Context, op string, k []byte) (bool, error) {
	if s.cache != nil || s.ts == ports.MaxTimestamp {
		_, err := s.get(ctx, op, k)
		if errors.Is(err, ErrNotFound) {
			return false, nil
		}
		return err == nil, err
	}
	sc := scan{op: op, pages: s}
	if err := sc.begin(s.client, []ScanOption{Range(k, key.Next(k)), KeysOnly()}); err != nil {
		return false, err
	}
	for sc.more {
		if page, err := s.page(ctx, &sc, 1); err != nil || len(page) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}
