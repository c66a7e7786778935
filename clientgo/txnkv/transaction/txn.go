// Package transaction has the transactions of client-go's API.
package transaction

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"sync/atomic"

	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/config"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/internal/connect"
	"github.com/tikv/client-go/v2/internal/convert"
	"github.com/tikv/client-go/v2/txnkv/txnsnapshot"
	"github.com/tikv/client-go/v2/util"
)

// KVTxn is a transaction. It reads its own writes, and everything else at its start timestamp, even after it has locked
// a key. It is safe for concurrent use, except for changes of the request source. Lock calls run one at a time, and
// other calls do not wait for a lock or a commit.
//
// The underlying [tikvx.Txn] begins with the first write or lock. Until then a KVTxn is only a snapshot, so any number
// of read-only transactions can share a start timestamp, and can go on reading after Commit or Rollback.
type KVTxn struct {
	// RequestSource is shared with the transaction's snapshot, and labels later reads. It also labels the transaction's
	// locks and its commit, if it is set before the first pessimistic lock call.
	*util.RequestSource

	client   *connect.Client
	startTS  uint64
	snapshot *txnsnapshot.KVSnapshot
	// hasRead is set once snapshot may have been read.
	hasRead atomic.Bool

	// mu is not held while a call waits for a store.
	mu mutex
	// tx buffers the writes and holds the locks. It is nil until the first write or lock.
	tx *tikvx.Txn
	// writeCount is the number of calls that have written. It tells an iterator that its copies are outdated.
	writeCount atomic.Uint64
	// refused is the first error of a write, or aborted. It fails the commit.
	refused error
	// aborted is the error of a lock call that has ended the transaction. Later lock calls return it too.
	aborted error
	// locked maps each locked key to the kind of its lock. Optimistic locks are passed to tx only at the commit.
	// unwritten holds the locked keys that are not written.
	locked    map[string]lockKind
	unwritten map[string]struct{}
	// hasPrimary is set once a key has a pessimistic lock. upgradesFreely is set once a call with AllowSharedLockPrimary
	// has a shared lock.
	hasPrimary, upgradesFreely bool
	// forUpdateTS is the greatest timestamp of a successful pessimistic lock call.
	forUpdateTS uint64
	// mirror is nil until the first pessimistic lock call has made tx pessimistic.
	mirror *mirror
	// locking is the pessimistic lock call in flight, which has the sole use of tx, or nil.
	locking                              *lockCall
	attributes                           convert.Attributes
	pessimistic, onePhase, async, causal bool
	onCommit                             func(info string, err error)
	// finished is nil until Commit or Rollback is called. That call then has the sole use of tx.
	finished *totals
	commitTS uint64
}

// New returns a transaction of a tikvx client. startTS comes from PD, or is math.MaxUint64 for a transaction that reads
// the newest versions and cannot commit writes.
func New(db *tikvx.Client, startTS uint64) *KVTxn { return Begin(connect.Wrap(db), startTS) }

// Begin is [New] for package tikv. It takes the client of a KVStore, so that closing that KVStore ends the
// transaction's reads and lock waits.
func Begin(c *connect.Client, startTS uint64) *KVTxn {
	defaults := config.GetGlobalConfig()
	snapshot := txnsnapshot.At(c, startTS)
	return &KVTxn{
		RequestSource: snapshot.RequestSource, client: c, startTS: startTS, snapshot: snapshot, mu: newMutex(c.Simulated),
		onePhase: defaults.Enable1PC, async: defaults.EnableAsyncCommit,
	}
}

// StartTS returns the start timestamp.
func (t *KVTxn) StartTS() uint64 {
	t.client.OnTimestampUse("KVTxn.StartTS")
	return t.startTS
}

// String returns the start timestamp as text.
func (t *KVTxn) String() string { return strconv.FormatUint(t.StartTS(), 10) }

// GetSnapshot returns the snapshot that serves the transaction's reads. The snapshot's setters also affect these reads.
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
func (t *KVTxn) Valid() bool { return get(t, &t.finished) == nil }

// begin creates tx if there is none. The caller holds mu.
func (t *KVTxn) begin(ctx context.Context) (err error) {
	switch {
	case t.finished != nil:
		return tikverr.ErrInvalidTxn
	case t.tx != nil:
		return nil
	}
	defer t.client.HideTimestamps(t.startTS)()
	if t.startTS == math.MaxUint64 {
		t.tx, err = t.client.DB.Begin(ctx) // tx only buffers the writes, which cannot be committed
	} else {
		t.tx, err = t.client.DB.Begin(ctx, tikvx.StartAt(tikvx.Timestamp(t.startTS)), convert.Source(t.RequestSource))
	}
	// KVTxn reads from its own snapshot, so tx would take every write for a blind write. Calling tx.Snapshot counts as a
	// read. After it, tx never overwrites a newer version of an unlocked key, whatever the client's defaults are. The
	// snapshot's timestamp is 0 if tx is serializable.
	if err == nil && t.tx.Snapshot().TS() == 0 {
		t.tx = nil // tx has no locks yet, so it needs no rollback
		return errSerializable
	}
	return err
}

// errSerializable rejects the writes and locks of a client whose transactions must be serializable.
var errSerializable = fmt.Errorf("%w: client-go's transactions cannot be serializable", tikvx.ErrMisuse)
