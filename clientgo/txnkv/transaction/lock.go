package transaction

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/internal/convert"
	"github.com/tikv/client-go/v2/kv"
)

// LockKeysWithWaitTime is [KVTxn.LockKeys] at the current timestamp, with a wait time in milliseconds.
func (t *KVTxn) LockKeysWithWaitTime(ctx context.Context, lockWaitTime int64, keys ...[]byte) error {
	var forUpdateTS tikvx.Timestamp
	if t.IsPessimistic() {
		var err error
		if forUpdateTS, err = t.db.Timestamp(ctx); err != nil {
			return convert.Error(ctx, err)
		}
	}
	return t.LockKeys(ctx, kv.NewLockCtx(uint64(forUpdateTS), lockWaitTime, time.Now()), keys...)
}

// LockKeys locks keys until the transaction finishes. A pessimistic transaction waits for other holders, and gets a
// write conflict if a key was written after call.ForUpdateTS; it can then repeat the call with a newer timestamp. An
// optimistic transaction checks the keys for conflicts when it commits.
func (t *KVTxn) LockKeys(ctx context.Context, call *kv.LockCtx, keys ...[]byte) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	err := t.begin(ctx)
	switch {
	case err != nil || len(keys) == 0:
	case t.startTS == math.MaxUint64:
		err = errNoStartTS
	case t.pessimistic:
		err = t.lockPessimistic(ctx, call, keys)
	default:
		if _, err = t.tx.Lock(ctx, keys); err == nil {
			t.countLocked(keys...)
		}
	}
	return convert.Error(ctx, err)
}

// countLocked adds newly locked keys to [KVTxn.Len]. The caller holds mu.
func (t *KVTxn) countLocked(keys ...[]byte) {
	if t.unwritten == nil {
		t.unwritten = map[string]struct{}{}
	}
	for _, key := range keys {
		if _, err := t.tx.Written(key); err != nil {
			t.unwritten[string(key)] = struct{}{}
		}
	}
}

// lockPessimistic locks those keys that are not locked yet, and stores the results in call. The caller holds mu.
func (t *KVTxn) lockPessimistic(ctx context.Context, call *kv.LockCtx, keys [][]byte) error {
	if call.LockOnlyIfExists && !call.ReturnValues {
		return errors.New("LockOnlyIfExists is set for Lock Context, but ReturnValues is not set")
	}
	if t.locked == nil {
		if err := t.tx.Configure(append(convert.Options[tikvx.TxnOption](t.attributes), tikvx.Pessimistic())...); err != nil {
			return err
		}
		t.locked = map[string]struct{}{}
	}
	results := make(map[string]kv.ReturnedValue, len(keys))
	keys = slices.DeleteFunc(slices.Clone(keys), func(key []byte) bool {
		_, held := t.locked[string(key)]
		if held && call.ReturnValues {
			results[string(key)] = kv.ReturnedValue{AlreadyLocked: true}
		}
		return held
	})
	found, err := t.acquire(ctx, call, keys)
	if err != nil {
		return err
	}
	t.forUpdateTS = max(t.forUpdateTS, call.ForUpdateTS)
	for _, key := range keys {
		value, err := found.Get(key)
		if value == nil && call.ReturnValues {
			value = []byte{}
		}
		if call.ReturnValues || call.CheckExistence {
			results[string(key)] = kv.ReturnedValue{Value: value, Exists: err == nil}
		}
		if err == nil || !call.LockOnlyIfExists {
			t.locked[string(key)] = struct{}{}
			t.countLocked(key)
		}
	}
	call.ValuesLock.Lock()
	defer call.ValuesLock.Unlock()
	if call.Values == nil && len(results) > 0 {
		call.Values = map[string]kv.ReturnedValue{}
	}
	maps.Copy(call.Values, results)
	return nil
}

// lockBlindWrites locks the written keys of a pessimistic transaction that has read nothing, so that its commit
// overwrites the versions up to forUpdateTS, as in client-go. No write can depend on an older version, so no update is
// lost. The caller holds mu.
func (t *KVTxn) lockBlindWrites(ctx context.Context) {
	if t.forUpdateTS <= t.startTS || t.hasRead.Load() {
		return
	}
	var keys [][]byte
	for w, err := range t.tx.Writes(tikvx.KeysOnly()) {
		if err == nil && !w.Locked {
			keys = append(keys, w.Key)
		}
	}
	if len(keys) > 0 {
		// After an error the commit checks these keys at the start timestamp, and reports what it finds.
		_, _ = t.tx.Lock(ctx, keys, tikvx.NoWait(), app.LockAt(tikvx.Timestamp(t.forUpdateTS)))
	}
}

// maxWait bounds a lock wait time, so that it fits into a duration.
const maxWait = int64(math.MaxInt64 / time.Millisecond / 2)

// acquire locks keys. Without a deadline, tikvx stops waiting for a lock after its default timeout, so acquire repeats
// the call for as long as it only waits for a live transaction.
func (t *KVTxn) acquire(ctx context.Context, call *kv.LockCtx, keys [][]byte) (tikvx.Pairs, error) {
	opts := []tikvx.LockOption{nil, app.LockAt(tikvx.Timestamp(cmp.Or(call.ForUpdateTS, t.startTS)))}
	switch {
	case call.LockOnlyIfExists:
		opts = append(opts, tikvx.OnlyIfExists())
	case call.ReturnValues:
		opts = append(opts, tikvx.ReturnValues())
	case call.CheckExistence:
		opts = append(opts, tikvx.CheckExistence())
	}
	_, hasDeadline := ctx.Deadline()
	for wait := call.LockWaitTime(); len(keys) > 0; {
		if wait != kv.LockAlwaysWait {
			opts[0] = tikvx.NoWait()
			left := time.Until(call.WaitStartTime.Add(time.Duration(min(wait, maxWait)) * time.Millisecond))
			if wait > 0 && left > 0 {
				opts[0] = tikvx.WaitUpTo(left)
			}
		}
		locked, err := t.tx.Lock(ctx, keys, opts...)
		var e *tikvx.Error
		switch {
		case errors.Is(err, tikvx.ErrLocked) && wait != kv.LockNoWait:
			return nil, tikverr.ErrLockWaitTimeout
		case hasDeadline || !errors.As(err, &e) || e.Code != tikvx.ErrUnavailable || e.Awaited.Holder == 0:
			return locked.Pairs, err
		}
	}
	return nil, nil
}
