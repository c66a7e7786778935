package transaction

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tikvx/tikvx"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/internal/convert"
	"github.com/tikv/client-go/v2/kv"
)

// These errors have the texts of client-go, or of TiKV where client-go leaves the check to the store.
var (
	errNoUpgrade        = errors.New("upgrading a shared lock to an exclusive lock is not supported")
	errNoPrimary        = errors.New("pessimistic lock in share mode requires primary key to be selected")
	errWrittenKeyShared = errors.New("buffered write requires an exclusive lock before a shared read")
	errSharedKeyWritten = errors.New("use Op::SharedLock to prewrite on a shared lock")
)

// isShared reports whether the transaction has a shared lock on a key. The caller holds mu.
func (t *KVTxn) isShared(key []byte) bool { return t.locked[string(key)] == sharedLock }

// upgrades reports whether a lock call asks for an exclusive lock in place of a shared one. The caller holds mu.
func (t *KVTxn) upgrades(call *kv.LockCtx, key []byte) bool {
	return !call.InShareMode && t.isShared(key)
}

// checkSharedLocks rejects what client-go allows only with a switch of the call, or not at all. tikvx itself needs no
// switch. The caller holds mu.
func (t *KVTxn) checkSharedLocks(call *kv.LockCtx, keys [][]byte) error {
	mayUpgrade := t.pessimistic && (call.AllowSharedLockUpgrade || t.upgradesFreely)
	for _, key := range keys {
		kind := t.locked[string(key)]
		if t.upgrades(call, key) && !mayUpgrade {
			return errNoUpgrade
		}
		if !call.InShareMode || !t.pessimistic || kind != 0 && kind != sharedLock {
			continue
		}
		if _, err := t.buffer().Written(key); err == nil {
			return errWrittenKeyShared
		}
		if !t.hasPrimary && !call.AllowSharedLockPrimary {
			return errNoPrimary
		}
	}
	return nil
}

// abortIfFatal returns the error of a failed lock call, and ends the transaction where client-go does: if an upgrade
// has lost its lock or met another upgrader, and after a deadlock of an upgrade or under AllowSharedLockPrimary. The
// caller holds mu.
func (t *KVTxn) abortIfFatal(ctx context.Context, call *kv.LockCtx, keys [][]byte, err error) error {
	e, ok := errors.AsType[*tikvx.Error](err)
	if !ok {
		return err
	}
	upgrading := slices.ContainsFunc(keys, func(key []byte) bool { return t.upgrades(call, key) })
	switch {
	case upgrading && e.Code == tikvx.ErrTxnAborted:
		t.aborted = &tikverr.ErrSharedLockLost{Key: e.Key, StartTs: t.startTS}
	case upgrading && e.Code == tikvx.ErrDeadlock && len(e.WaitChain) == 0: // the deadlock detector names a cycle
		t.aborted = &tikverr.ErrLockUpgradeConflict{Key: e.Key, StartTs: t.startTS}
	case e.Code == tikvx.ErrDeadlock && (upgrading || t.upgradesFreely || allowsSharedPrimary(call)):
		final := *e
		final.CallOnly = false
		t.aborted = convert.Error(ctx, &final)
	default:
		return err
	}
	t.refused = cmp.Or(t.refused, t.aborted)
	return t.aborted
}

func allowsSharedPrimary(call *kv.LockCtx) bool {
	return call.InShareMode && call.AllowSharedLockPrimary
}

// writesSharedKey reports whether a written key has only a shared lock. tikvx would upgrade it at the commit, but
// client-go's commit fails.
func (t *KVTxn) writesSharedKey() bool {
	for key, kind := range t.locked {
		if _, unwritten := t.unwritten[key]; kind == sharedLock && !unwritten {
			return true
		}
	}
	return false
}
