package app

import (
	"context"
	"errors"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Shared lets other transactions lock the keys in the same way, while none can change them: a row is kept for rows
// that refer to it, by many transactions at once. A transaction that wants a key for itself waits until the last
// holder has ended, and new ones wait behind it.
//
// The transaction cannot write such a key, nor lock it without Shared later: that is [ErrMisuse]. So is Shared for keys
// that it has written, with [OnlyIfExists], in [Txn.Statement], and without [Pessimistic], where a lock is a check at
// the commit that others cannot share. A key that is locked without Shared stays so.
//
// The stores need another lock of the transaction that is not shared. If there is none yet, the call locks the first
// key that the transaction has written; if there is none either, it is [ErrMisuse]. The transaction commits in two
// phases. Before version 8.5.6 of TiKV the call is [ErrUnsupported].
func Shared() LockOption { return shared{} }

type shared struct{}

func (shared) applyLock(s *lockSettings) { s.shared = true }

// shares reports whether others can lock a key, too, that the transaction has locked.
func (l *lockTable) shares(key []byte) bool {
	_, shared := l.shared[string(key)]
	return shared
}

// share notes that others can lock a key, too.
func (l *lockTable) share(key []byte) {
	if l.shared == nil {
		l.shared = map[string]struct{}{}
	}
	l.shared[string(key)] = struct{}{}
}

// unshared refuses to write a key whose lock is shared.
func (t *Txn) unshared(op string, key []byte) error {
	if !t.locks.unused() && t.locks.shares(key) {
		return misuse(op, "key", "both locked with Shared and written")
	}
	return nil
}

// checkShared refuses locks that contradict what the transaction has done with the keys.
func (t *Txn) checkShared(op string, keys [][]byte, s *lockSettings) error {
	switch {
	case !s.shared:
		if len(t.locks.shared) > 0 && slices.ContainsFunc(keys, t.locks.shares) {
			return misuse(op, "key", "locked both with Shared and without it")
		}
		return nil
	case !t.locks.pessimistic:
		return misuse(op, "transaction", "Shared without Pessimistic")
	case t.statement.Load() != nil:
		return misuse(op, "transaction", "Shared in a Statement")
	case len(keys) > 0 && t.locks.primary == nil && t.firstWritten() == nil:
		return misuse(op, "transaction", "Shared before anything is written, or locked without Shared")
	}
	for _, k := range keys {
		if _, state := t.buffer.Get(k); state != buffer.Absent && !t.locks.has(k) {
			return misuse(op, "key", "both written and locked with Shared")
		}
	}
	return nil
}

// prepareShared makes sure that the transaction has a lock that the shared ones can refer to.
func (t *Txn) prepareShared(ctx context.Context, op string, s *lockSettings, deadline ports.Instant) error {
	if err := t.snapshot.client.supports(ctx, op, ports.FeatureSharedLocks); err != nil || t.locks.primary != nil {
		return err
	}
	alone := lockSettings{noWait: s.noWait, bounded: s.bounded, wait: s.wait}
	_, err := t.acquire(ctx, op, [][]byte{slices.Clone(t.firstWritten())}, &alone, deadline)
	return err
}

// sharedVersions returns the versions on which shared locks were taken at a timestamp. No other version can be there as
// long as the keys are locked. If they cannot be read, the locks are released.
func (t *Txn) sharedVersions(
	ctx context.Context, op string, keys [][]byte, at ports.Timestamp,
) ([]txn.Held, error) {
	s := Snapshot{client: t.snapshot.client, ts: at, options: t.snapshot.options}
	pairs, err := s.batchGet(ctx, op, slices.Clone(keys))
	if err != nil {
		t.release(ctx, keys, at)
		return nil, err
	}
	found := make([]txn.Held, len(keys))
	for i, k := range keys {
		value, err := pairs.Get(k)
		found[i] = txn.Held{Value: value, Exists: !errors.Is(err, ErrNotFound)}
	}
	return found, nil
}
