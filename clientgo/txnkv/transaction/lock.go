package transaction

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app"

	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/internal/convert"
	"github.com/tikv/client-go/v2/kv"
)

// LockKeysWithWaitTime is [KVTxn.LockKeys] at the current timestamp, with a wait time in milliseconds.
func (t *KVTxn) LockKeysWithWaitTime(ctx context.Context, lockWaitTime int64, keys ...[]byte) (err error) {
	var forUpdateTS uint64
	if t.IsPessimistic() {
		if forUpdateTS, err = t.newForUpdateTS(ctx); err != nil {
			return err
		}
	}
	return t.LockKeys(ctx, kv.NewLockCtx(forUpdateTS, lockWaitTime, time.Now()), keys...)
}

func (t *KVTxn) newForUpdateTS(ctx context.Context) (uint64, error) {
	defer t.client.HideTimestamps(t.startTS)()
	return t.client.Timestamp(ctx)
}

// LockKeys locks keys until the transaction finishes. A pessimistic transaction waits for other holders, and gets a
// write conflict if a key was written after call.ForUpdateTS; it can then repeat the call with a newer timestamp. An
// optimistic transaction checks the keys for conflicts when it commits. A key keeps its first kind of lock, unless
// the call upgrades a shared lock.
//
// With call.InShareMode, a pessimistic transaction takes shared locks. It must upgrade such a lock before it commits a
// write of the key. On TiKV 8.5, an upgrade and a shared first lock fail with [tikvx.ErrUnsupported].
func (t *KVTxn) LockKeys(ctx context.Context, call *kv.LockCtx, keys ...[]byte) error {
	ctx, release := t.client.UntilClose(ctx)
	defer release()
	if err := t.awaitLockCall(ctx); err != nil {
		return err
	}
	defer t.mu.Unlock()
	if !t.pessimistic {
		ctx = t.client.Context() // an optimistic lock is like a write, which has no context
	}
	err := t.begin(ctx)
	if err == nil {
		err = cmp.Or(t.aborted, t.checkSharedLocks(call, keys))
	}
	switch {
	case err != nil || len(keys) == 0:
	case t.startTS == math.MaxUint64:
		err = errNoStartTS
	case slices.ContainsFunc(keys, func(key []byte) bool { return len(key) == 0 }):
		err = errEmptyKey
	case t.pessimistic:
		err = t.lockPessimistic(ctx, call, keys)
	default:
		for _, key := range keys {
			t.addLock(key, optimisticLock)
		}
	}
	return convert.Error(ctx, err)
}

var errEmptyKey = &tikvx.Error{
	Code: tikvx.ErrMisuse, Op: "lock", Outcome: tikvx.Aborted, Argument: "key", Text: "empty",
}

// lockCall is a pessimistic lock call in flight.
type lockCall struct {
	cancel context.CancelFunc
	// done is closed when the call no longer uses tx.
	done chan struct{}
	// written lists the keys that were written during the call. Their writes are only in the mirror so far.
	written []string
}

// awaitLockCall waits until no lock call is in flight. After success the caller holds mu.
func (t *KVTxn) awaitLockCall(ctx context.Context) error {
	for {
		t.mu.Lock()
		earlier := t.locking
		if earlier == nil {
			return nil
		}
		t.mu.Unlock()
		select {
		case <-earlier.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// lockKind is the kind of a key's lock. A key without a lock has the kind 0, and a lock only changes to a greater kind.
type lockKind uint8

const (
	optimisticLock lockKind = iota + 1
	sharedLock
	exclusiveLock
)

// addLock records the lock of a key. The caller holds mu.
func (t *KVTxn) addLock(key []byte, kind lockKind) {
	if t.locked == nil {
		t.locked, t.unwritten = map[string]lockKind{}, map[string]struct{}{}
	}
	t.locked[string(key)] = max(t.locked[string(key)], kind)
	t.hasPrimary = t.hasPrimary || kind != optimisticLock
	if _, err := t.tx.Written(key); err != nil {
		t.unwritten[string(key)] = struct{}{}
	}
}

// becomePessimistic prepares the first pessimistic lock call. The caller holds mu.
func (t *KVTxn) becomePessimistic() error {
	t.label(t.attributes)
	err := t.tx.Configure(tikvx.Pessimistic())
	if err == nil {
		t.mirror, err = newMirror(t.tx)
	}
	return err
}

// lockPessimistic locks those keys that are not locked yet, and stores the results in call. The caller holds mu, which
// is released while the call waits.
func (t *KVTxn) lockPessimistic(ctx context.Context, call *kv.LockCtx, keys [][]byte) error {
	if call.LockOnlyIfExists && !call.ReturnValues {
		return errors.New("LockOnlyIfExists is set for Lock Context, but ReturnValues is not set")
	}
	if t.mirror == nil {
		if err := t.becomePessimistic(); err != nil {
			return err
		}
	}
	results := make(map[string]kv.ReturnedValue, len(keys))
	all := keys
	keys = slices.DeleteFunc(slices.Clone(keys), func(key []byte) bool {
		held := t.locked[string(key)] != 0 && !t.upgrades(call, key)
		if held && call.ReturnValues {
			results[string(key)] = kv.ReturnedValue{AlreadyLocked: true}
		}
		return held
	})
	var found tikvx.Pairs
	var err error
	t.unlocked(ctx, func(ctx context.Context) { found, err = t.acquire(ctx, call, keys) })
	switch {
	case t.finished != nil:
		return tikverr.ErrInvalidTxn
	case err != nil:
		return t.abortIfFatal(ctx, call, keys, err)
	}
	t.forUpdateTS = max(t.forUpdateTS, call.ForUpdateTS, t.startTS)
	for _, key := range keys {
		value, err := found.Get(key)
		if value == nil && call.ReturnValues {
			value = []byte{}
		}
		if call.ReturnValues || call.CheckExistence {
			results[string(key)] = kv.ReturnedValue{Value: value, Exists: err == nil}
		}
		switch {
		case call.InShareMode:
			t.addLock(key, sharedLock)
		case err == nil || !call.LockOnlyIfExists:
			t.addLock(key, exclusiveLock)
		}
	}
	if allowsSharedPrimary(call) && slices.ContainsFunc(all, t.isShared) {
		t.upgradesFreely = true
	}
	call.ValuesLock.Lock()
	defer call.ValuesLock.Unlock()
	if call.Values == nil && len(results) > 0 {
		call.Values = map[string]kv.ReturnedValue{}
	}
	maps.Copy(call.Values, results)
	return nil
}

// unlocked releases mu, runs f as the lock call in flight, and locks mu again. It then passes the writes that were made
// meanwhile to tx. The caller holds mu.
func (t *KVTxn) unlocked(ctx context.Context, f func(context.Context)) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	call := &lockCall{cancel: cancel, done: make(chan struct{})}
	t.locking = call
	t.mu.Unlock()
	defer func() {
		t.mu.Lock()
		for _, key := range call.written {
			if err := apply(t.tx, []byte(key), t.mirror.values[key]); err != nil {
				_ = t.refuse(err) // the commit returns it
			}
		}
		t.locking = nil
		close(call.done)
	}()
	f(ctx)
}

// checkUnchanged returns a write conflict if a key's value at the start timestamp differs from its value at since, a
// ForUpdateTS below the start timestamp. tikvx cannot lock at such a timestamp, so its own conflict check misses a
// change between the two.
func (t *KVTxn) checkUnchanged(ctx context.Context, keys [][]byte, since uint64) error {
	before, err := t.client.DB.SnapshotAt(tikvx.Timestamp(since)).BatchGet(ctx, keys)
	if err != nil {
		return err
	}
	after, err := t.client.DB.SnapshotAt(tikvx.Timestamp(t.startTS)).BatchGet(ctx, keys)
	if err != nil {
		return err
	}
	for _, key := range keys {
		old, _ := before.Get(key) // nil if the key does not exist
		if value, _ := after.Get(key); !bytes.Equal(old, value) {
			return &tikverr.ErrWriteConflict{WriteConflict: &kvrpcpb.WriteConflict{StartTs: t.startTS, Key: key}}
		}
	}
	return nil
}

// maxWait bounds a lock wait time, so that it fits into a duration.
const maxWait = int64(math.MaxInt64 / time.Millisecond / 2)

// acquire takes the pessimistic locks of keys. If ctx has no deadline, tikvx stops waiting for a lock after its default
// timeout. acquire then repeats the call, as long as the only obstacle is the lock of a live transaction.
func (t *KVTxn) acquire(ctx context.Context, call *kv.LockCtx, keys [][]byte) (tikvx.Pairs, error) {
	if call.ForUpdateTS != 0 && call.ForUpdateTS < t.startTS {
		if err := t.checkUnchanged(ctx, keys, call.ForUpdateTS); err != nil {
			return nil, err
		}
	}
	opts := []tikvx.LockOption{nil, app.LockAt(tikvx.Timestamp(max(call.ForUpdateTS, t.startTS)))}
	if call.InShareMode {
		opts = append(opts, tikvx.Shared())
	}
	switch {
	case call.LockOnlyIfExists && !call.InShareMode:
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
