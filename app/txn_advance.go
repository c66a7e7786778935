package app

import (
	"cmp"
	"context"

	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/ports"
)

// Advance moves the read timestamp of a [Pessimistic] transaction to the current timestamp, which it requests from PD
// and returns. Later reads see every transaction that had committed by then. Calling Advance before each statement
// gives the isolation level READ COMMITTED.
//
// The transaction keeps its writes, locks and savepoints, and continues as if it had read nothing: see [Txn.Lock].
// Values that it has read without a lock are no longer protected, so a write that is based on such a value may
// overwrite another transaction's write. Lock such keys before the call. After a lock call has failed with
// [ErrConflict], the application can call Advance and repeat only the reads that the lock was meant to protect.
//
// A scan that is in progress continues at the new timestamp. A failed call changes nothing. Advance fails with
// [ErrMisuse] without Pessimistic, and in a [Txn.Statement].
func (t *Txn) Advance(ctx context.Context) (_ ports.Timestamp, err error) {
	const op = "advance"
	c := t.snapshot.client
	defer c.observe(&ctx, &err, op, 0, t.snapshot.options.cost).end(&err)
	if t.locks == nil {
		return 0, misuse(op, "transaction", "Advance without Pessimistic")
	}
	if err := c.checkCall(ctx, op, txnKeys); err != nil {
		return 0, err
	}
	if err := t.enterWrite(op); err != nil {
		return 0, err
	}
	defer t.leaveLockCall(ctx)
	call := t.newLockCall(ctx, op, c.deadline(ctx), &lockSettings{})
	done := call.run((*pessimistic.Session).Advance)
	if err := call.errorOf(&done.End); err != nil {
		return 0, err
	}
	return done.TS, nil
}

// Snapshot returns a snapshot at the transaction's current read timestamp, with the transaction's options and then
// opts. It serves coprocessor plans, reads with commit timestamps, and reads with options of their own. The snapshot
// shows neither the transaction's writes nor the newer versions that it has locked. It keeps its timestamp when the
// transaction's changes, and stays usable after the transaction has finished.
//
// The call counts as a read without a lock: see [Txn.Lock]. If it runs concurrently with a write, the snapshot's reads
// fail with [ErrMisuse].
func (t *Txn) Snapshot(opts ...SnapshotOption) *Snapshot {
	s := Snapshot{client: t.snapshot.client, options: t.snapshot.options}
	switch t.guard.enterRead() {
	case guardBusy:
		return s.With(opts...)
	case guardOK:
		defer t.guard.leaveRead()
		s.cache = t.snapshot.cache
	case guardFinished:
	}
	s.ts = cmp.Or(t.locks.recordScan(), t.startTS)
	return s.With(opts...)
}

// LockAt sets the for_update_ts of a lock call in a [Pessimistic] transaction: the call fails with [ErrConflict] if
// another transaction has written or locked one of the keys after ts. The transaction stays usable. It is for a
// statement that reads at a timestamp of its own, with [Client.SnapshotAt], and then locks the keys that it changes.
// After a conflict it repeats both steps at a newer timestamp.
//
// For these keys ts replaces the transaction's read timestamp in the check that [Txn.Lock] or [Shared] describes. The
// check also applies with [ReturnValues], and before the transaction's first read. Later reads of the keys return the
// locked versions, so the call fetches their values if the transaction keeps reading at an older timestamp. A key that
// the transaction has itself locked at a later timestamp than ts also causes ErrConflict, and stays locked.
//
// ts must come from PD, and must not be before the start timestamp. The option fails with [ErrMisuse] without
// Pessimistic, and in a [Txn.Statement].
func LockAt(ts ports.Timestamp) LockOption { return lockAt(ts) }

type lockAt ports.Timestamp

func (o lockAt) applyLock(s *lockSettings) { s.hasAt, s.At = true, ports.Timestamp(o) }

// CacheTxnReads makes a transaction read each key from the stores only once, as [CacheReads] does for a snapshot. The
// cache is emptied whenever the read timestamp changes, as it does in [Txn.Advance]. It does not count against
// [Limits] or [BufferSize]. A [Pipelined] transaction also caches its reads of flushed keys, until its next flush. By
// default every Get and BatchGet of an unwritten key reads from the stores.
func CacheTxnReads() TxnOption { return cacheTxnReads{} }

type cacheTxnReads struct{}

func (cacheTxnReads) applyTxn(t *Txn) { t.snapshot.cache = &readCache{} }

// setReadTS changes the timestamp of the transaction's reads, and drops the values that were cached at the previous
// timestamp. Snapshots at that timestamp keep the old cache.
func (t *Txn) setReadTS(ts ports.Timestamp) {
	if t.snapshot.ts = ts; t.snapshot.cache != nil {
		t.snapshot.cache = &readCache{}
	}
}
