// Package transaction has the transactions of client-go's API.
package transaction

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/config"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/internal/convert"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"
	"github.com/tikv/client-go/v2/txnkv/txnutil"
)

// KVTxn is a transaction. It reads its own writes, and everything else at its start timestamp, even after it has locked
// a key. Safe for concurrent use.
//
// Its [tikvx.Txn] begins with the first write or lock. Until then it is only a snapshot, so any number of readers can
// share a start timestamp, and can go on reading after Commit or Rollback.
type KVTxn struct {
	db       *tikvx.Client
	startTS  uint64
	snapshot *txnsnapshot.KVSnapshot
	// hasRead is set once snapshot may have been read.
	hasRead atomic.Bool

	mu sync.RWMutex
	// tx buffers the writes and holds the locks. It is nil until the first write or lock.
	tx *tikvx.Txn
	// writeCount is the number of calls that have written. It tells an iterator that its copies are outdated.
	writeCount atomic.Uint64
	// refused is the first error of a write. It fails the commit.
	refused error
	// unwritten has the keys that are locked and not written.
	unwritten map[string]struct{}
	// forUpdateTS is the greatest timestamp of a successful pessimistic lock call.
	forUpdateTS uint64
	// locked has the keys with pessimistic locks. It is nil until the first pessimistic lock call.
	locked                               map[string]struct{}
	attributes                           convert.Attributes
	pessimistic, onePhase, async, causal bool
	// dirty is set if the transaction has finished with writes or locks.
	finished, dirty bool
	commitTS        uint64
}

// New returns a transaction of a tikvx client. startTS comes from PD, or is math.MaxUint64 for a transaction that reads
// the newest versions and cannot commit writes.
func New(db *tikvx.Client, startTS uint64) *KVTxn {
	defaults := config.GetGlobalConfig()
	return &KVTxn{
		db: db, startTS: startTS, snapshot: txnsnapshot.New(db, startTS),
		onePhase: defaults.Enable1PC, async: defaults.EnableAsyncCommit,
	}
}

// StartTS returns the start timestamp.
func (t *KVTxn) StartTS() uint64 { return t.startTS }

// String returns the start timestamp as text.
func (t *KVTxn) String() string { return strconv.FormatUint(t.startTS, 10) }

// GetSnapshot returns the snapshot that serves the transaction's reads. Its setters apply to them.
func (t *KVTxn) GetSnapshot() *txnsnapshot.KVSnapshot {
	t.hasRead.Store(true)
	return t.snapshot
}

func get[T any](t *KVTxn, field *T) T {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return *field
}

func set[T any](t *KVTxn, field *T, value T) {
	t.mu.Lock()
	defer t.mu.Unlock()
	*field = value
}

// Valid reports whether neither Commit nor Rollback was called.
func (t *KVTxn) Valid() bool { return !get(t, &t.finished) }

// CommitTS returns the commit timestamp, or 0 if no write or lock was committed.
func (t *KVTxn) CommitTS() uint64 { return get(t, &t.commitTS) }

// IsPessimistic reports the last value of [KVTxn.SetPessimistic].
func (t *KVTxn) IsPessimistic() bool { return get(t, &t.pessimistic) }

// SetPessimistic makes later lock calls take locks on the stores. Writes take no lock. A written key that is not
// locked is a write conflict if it has changed since the start or, if the transaction has neither read nor called
// [KVTxn.GetSnapshot], since its last lock call.
func (t *KVTxn) SetPessimistic(on bool) { set(t, &t.pessimistic, on) }

// SetEnable1PC allows a fast commit. With it or [KVTxn.SetEnableAsyncCommit], the commit is one-phase or async,
// whichever suits its keys. Without both it has two phases.
func (t *KVTxn) SetEnable1PC(on bool) { set(t, &t.onePhase, on) }

// SetEnableAsyncCommit allows a fast commit; see [KVTxn.SetEnable1PC].
func (t *KVTxn) SetEnableAsyncCommit(on bool) { set(t, &t.async, on) }

// SetCausalConsistency saves a fast commit its request to PD; see [tikvx.CausalConsistency].
func (t *KVTxn) SetCausalConsistency(on bool) { set(t, &t.causal, on) }

// SetPriority sets the priority of later reads, and of all writes unless a key is locked already.
func (t *KVTxn) SetPriority(p txnutil.Priority) {
	t.snapshot.SetPriority(p)
	set(t, &t.attributes.Priority, p)
}

// SetResourceGroupName sets the resource group of later reads, and of all writes unless a key is locked already.
func (t *KVTxn) SetResourceGroupName(name string) {
	t.snapshot.SetResourceGroupName(name)
	set(t, &t.attributes.ResourceGroup, name)
}

// SetResourceGroupTag sets the tag of later reads, and of all writes unless a key is locked already.
func (t *KVTxn) SetResourceGroupTag(tag []byte) {
	t.snapshot.SetResourceGroupTag(tag)
	set(t, &t.attributes.Tag, string(tag))
}

// inspect returns what f says about the transaction's writes, or none if it has not written or locked.
func inspect[T any](t *KVTxn, none T, f func(*tikvx.Txn) T) T {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if t.tx == nil {
		return none
	}
	return f(t.tx)
}

// IsReadOnly reports whether the transaction has neither writes nor locks.
func (t *KVTxn) IsReadOnly() bool {
	return get(t, &t.refused) == nil &&
		inspect(t, true, func(tx *tikvx.Txn) bool { return t.finished && !t.dirty || tx.ReadOnly() })
}

func (t *KVTxn) hasWrites() bool { return inspect(t, 0, (*tikvx.Txn).Len) > 0 }

// Len returns the number of written, deleted and locked keys.
func (t *KVTxn) Len() int {
	return inspect(t, 0, func(tx *tikvx.Txn) int { return tx.Len() + len(t.unwritten) })
}

// Size returns the bytes of the keys that [KVTxn.Len] counts and of their values.
func (t *KVTxn) Size() int {
	return inspect(t, 0, func(tx *tikvx.Txn) int {
		size := tx.Size()
		for key := range t.unwritten {
			size += len(key)
		}
		return size
	})
}

// Set writes a value, which must not be empty, when the transaction commits. Any error other than
// ErrCannotSetNilValue also fails the commit.
func (t *KVTxn) Set(key, value []byte) error {
	if len(value) == 0 {
		return tikverr.ErrCannotSetNilValue
	}
	return t.write(key, func(tx *tikvx.Txn) error { return tx.Put(key, value) })
}

// Delete deletes a key when the transaction commits. An error also fails the commit.
func (t *KVTxn) Delete(key []byte) error {
	return t.write(key, func(tx *tikvx.Txn) error { return tx.Delete(key) })
}

// write buffers a write of key. client-go checks a key only when it commits, so programs that ignore the result of a
// write rely on the commit to fail. Otherwise they would commit a part of the transaction.
func (t *KVTxn) write(key []byte, f func(*tikvx.Txn) error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	ctx := context.Background()
	err := t.begin(ctx)
	if err == nil {
		err = f(t.tx)
	}
	if err = convert.Error(ctx, err); err == nil {
		t.writeCount.Add(1)
		delete(t.unwritten, string(key))
	} else if !t.finished {
		t.refused = cmp.Or(t.refused, err)
	}
	return err
}

// begin creates tx if there is none. The caller holds mu.
func (t *KVTxn) begin(ctx context.Context) (err error) {
	switch {
	case t.finished:
		return tikverr.ErrInvalidTxn
	case t.tx != nil:
		return nil
	case t.startTS == math.MaxUint64:
		t.tx, err = t.db.Begin(ctx) // only as a buffer
	default:
		t.tx, err = t.db.Begin(ctx, tikvx.StartAt(tikvx.Timestamp(t.startTS)))
	}
	if err == nil {
		// The reads go past tx. This call counts as one, so tx never overwrites a newer version of an unlocked key,
		// whatever the client's defaults are.
		t.tx.Snapshot()
	}
	return err
}

// errNoStartTS rejects a lock or a commit of writes without a start timestamp.
var errNoStartTS = errors.New("a transaction that starts at math.MaxUint64 can only read")

// Commit commits and finishes the transaction. After an error it has taken no effect, unless the error is
// ErrResultUndetermined. Without a deadline, the commit may take the client's default timeout, or if it is large 40 s
// and a second more for each MiB.
func (t *KVTxn) Commit(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.finished {
		return tikverr.ErrInvalidTxn
	}
	if t.finish(); t.tx == nil {
		return t.refused
	}
	if t.refused != nil {
		_ = t.tx.Rollback(ctx) // locks that it cannot release expire
		return t.refused
	}
	if err := t.configureCommit(); err != nil {
		return errors.Join(err, t.tx.Rollback(ctx))
	}
	limited := ctx
	if _, hasDeadline := ctx.Deadline(); !hasDeadline && t.tx.Size() >= 1<<20 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, tikvx.DefaultTimeout+time.Duration(t.tx.Size()>>20)*time.Second)
		defer cancel()
	}
	t.lockBlindWrites(limited)
	commit, err := t.tx.Commit(limited)
	t.commitTS = uint64(commit.TS)
	return convert.Error(ctx, err)
}

// finish marks the transaction as finished. The caller holds mu.
func (t *KVTxn) finish() { t.finished, t.dirty = true, t.tx != nil && !t.tx.ReadOnly() }

// configureCommit passes the setters' values to tx. The caller holds mu.
func (t *KVTxn) configureCommit() error {
	if t.startTS == math.MaxUint64 && t.dirty {
		return errNoStartTS
	}
	var opts []tikvx.TxnOption
	if t.locked == nil { // otherwise the first lock call has passed them
		opts = convert.Options[tikvx.TxnOption](t.attributes)
	}
	if !t.onePhase && !t.async {
		opts = append(opts, tikvx.TwoPhaseOnly())
	}
	if t.causal {
		opts = append(opts, tikvx.CausalConsistency())
	}
	return t.tx.Configure(opts...)
}

// Rollback finishes the transaction, and releases its locks. It returns ErrInvalidTxn if the transaction has finished.
func (t *KVTxn) Rollback() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.finished {
		return tikverr.ErrInvalidTxn
	}
	if t.finish(); t.tx == nil {
		return nil
	}
	ctx := context.Background()
	return convert.Error(ctx, t.tx.Rollback(ctx))
}
