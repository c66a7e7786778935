package app

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/pessimistic"
	"github.com/tikvx/tikvx/core/serial"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// MaxSerializableReads is the number of reads that a [Serializable] transaction may make, unless its commit sends
// nothing. Each distinct key counts as one read, and so does each scan, however long it is.
const MaxSerializableReads = serial.MaxReads

// Serializable makes a transaction behave as if it had run alone, at one instant between its start and the end of its
// commit. It prevents write skew and phantoms. A whole history is serializable only if all its writers use the option
// or read nothing: a transaction without it can still act on a stale read. [WithTxnDefaults] sets it for a client;
// no transaction of that client can opt out.
//
// The commit locks the written keys, gets its timestamp, and reads everything again at that timestamp: keys, absent
// keys, and ranges as far as the application has consumed them. If a result differs, or another transaction is
// committing a change to it, the commit fails with [ErrConflict], and [Client.Update] retries. [Error.Key] or
// [Error.Range] names the read. A read counts even after a rollback to a savepoint or the retry of a [Txn.Statement].
// A statement that is retried because a read has changed therefore fails the commit; use [Txn.GetForUpdate] in it.
// An entry that is marked [Unchanged] or [Fresh], and that the commit omits, counts as a read of what it claims.
//
// The price is a two-phase commit and one more round of parallel reads, during which readers of the written keys wait.
// Keys that the transaction also writes or locks exclusively are not read again. If it has read no others, it commits
// like any transaction. One without writes and locks has run at its start timestamp, and its commit sends nothing,
// unless it is [Pessimistic] and has made a lock call or run a Statement. Every commit that sends requests fails with
// [ErrTooLarge], before it prewrites, if the transaction has made more than [MaxSerializableReads] reads.
//
// A Pessimistic transaction can see a state that never existed, because a lock call reads newer data than earlier
// reads. Update validates such reads before it returns its function's error. After [Client.Begin], only a commit proves
// them.
//
// [Pipelined], [Txn.Advance], [LockAt] and the reads of [Txn.Snapshot] fail with [ErrMisuse], because the commit could
// not repeat their reads. Reads from other snapshots are not part of the transaction.
func Serializable() TxnOption { return serializable{} }

type serializable struct{}

func (serializable) applyTxn(t *Txn) { t.reads = new(txnReads) }

// checkNotSerializable returns an error in a serializable transaction, which does not support the named feature.
func (t *Txn) checkNotSerializable(op, feature string) error {
	if t.reads == nil {
		return nil
	}
	return misuse(op, "transaction", "both Serializable and "+feature)
}

// txnReads records the results that a serializable transaction returns to the application. Other transactions have a
// nil *txnReads, whose methods do nothing. Safe for concurrent use.
type txnReads struct {
	mu  sync.Mutex
	set serial.ReadSet
	// frozen is set once the commit has begun. A scan on another goroutine can still return a pair then, which cannot
	// affect the writes.
	frozen bool
}

// record calls add with the read set, unless the commit has begun.
func (r *txnReads) record(add func(*serial.ReadSet)) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.frozen {
		add(&r.set)
	}
}

// key records a read of a key's value at ts, or of its locked version if ts is 0.
func (r *txnReads) key(key []byte, ts ports.Timestamp, value []byte, found bool) {
	r.record(func(s *serial.ReadSet) {
		if found {
			s.Key(key, ts, serial.Value(value))
		} else {
			s.Key(key, ts, serial.Existence(false))
		}
	})
}

// existence is like key for a read that has not returned the value.
func (r *txnReads) existence(key []byte, ts ports.Timestamp, found bool) {
	r.record(func(s *serial.ReadSet) { s.Key(key, ts, serial.Existence(found)) })
}

// keys records a read of sorted keys that has found pairs, with their values or without.
func (r *txnReads) keys(sorted [][]byte, ts ports.Timestamp, pairs Pairs, withValues bool) {
	if r == nil {
		return
	}
	for _, k := range sorted {
		if value, err := pairs.Get(k); withValues {
			r.key(k, ts, value, err == nil)
		} else {
			r.existence(k, ts, err == nil)
		}
	}
}

// beginScan makes a scan record what it returns. own holds the writes that the scan merges.
func (r *txnReads) beginScan(sc *scan, own buffer.View) {
	r.record(func(s *serial.ReadSet) {
		sc.reads, sc.readID = r, s.Scan(sc.settings.keyRange, sc.settings.reverse, sc.settings.keysOnly, own)
	})
}

// page records that a scan requests its next page.
func (r *txnReads) page(sc *scan, limit int) {
	r.record(func(s *serial.ReadSet) { s.Page(sc.readID, sc.rest, limit) })
}

// pair records that a scan returns a pair.
func (r *txnReads) pair(sc *scan, kv ports.KV) {
	r.record(func(s *serial.ReadSet) { s.Pair(sc.readID, kv.Key, kv.Value) })
}

// endScan records that a scan has reached the end of its range.
func (r *txnReads) endScan(sc *scan) {
	r.record(func(s *serial.ReadSet) { s.End(sc.readID) })
}

// len returns the number of reads.
func (r *txnReads) len() int {
	if r == nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.set.Len()
}

// freeze ends the recording, and returns the reads for the commit.
func (r *txnReads) freeze() *serial.ReadSet {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.frozen = true
	return &r.set
}

// showReads passes the reads of a serializable transaction to the client's witnesses; see [serial.Witness].
func (t *Txn) showReads(at ports.Timestamp) {
	if reads := t.reads.freeze(); reads != nil {
		for _, w := range t.snapshot.client.settings.witnesses {
			w.Serialized(t.startTS, at, reads)
		}
	}
}

// recordLockCall records what the result of a lock call says about its sorted keys. The check of an inserted key shows
// whether the key exists, also if the call fails.
func (t *Txn) recordLockCall(sorted [][]byte, s *lockSettings, pairs Pairs, err error) {
	if t.reads == nil {
		return
	}
	if err != nil {
		if e := (*Error)(nil); errors.As(err, &e) && e.Code == ErrKeyExists && e.Key != nil {
			t.reads.existence(e.Key, 0, true)
		}
		return
	}
	if s.Values || s.Existence {
		t.reads.keys(sorted, 0, pairs, s.Values)
		return
	}
	for _, k := range sorted {
		if t.buffer.Inserted(k) {
			t.recordLockedExistence(k)
		}
	}
}

// recordLockedExistence records whether a key exists, if the transaction has locked it and knows that.
func (t *Txn) recordLockedExistence(key []byte) {
	if t.reads == nil {
		return
	}
	state := withSession(t.locks, func(s *pessimistic.Session) buffer.State {
		_, state := s.Version(key)
		return state
	})
	if state != buffer.Absent {
		t.reads.existence(key, 0, state == buffer.Present)
	}
}

// readsSeveralTimestamps reports whether a serializable transaction needs a validation even without writes and locks.
func (t *Txn) readsSeveralTimestamps() bool {
	return t.reads.len() > 0 && withSession(t.locks, (*pessimistic.Session).LeftStart)
}

// validateError returns the error of Update's function if the transaction's reads are true at one timestamp. Otherwise
// the function may have judged a state that never existed, and the result is the validation's error. The transaction
// still has its locks, so rivals that wait for them cannot fail the validation.
func (t *Txn) validateError(ctx context.Context, op string, deadline ports.Instant, fnErr error) error {
	if OutcomeOf(fnErr) == Unknown {
		return fnErr // another attempt could repeat a write that the function has made outside the transaction
	}
	err := t.validateReads(ctx, op, deadline)
	if err == nil || !t.retry.matches(err) && isCallFailure(ctx, fnErr) {
		return fnErr
	}
	return err
}

// isCallFailure reports whether err is the error of ctx, or of a call that has learnt nothing about the data.
func isCallFailure(ctx context.Context, err error) bool {
	if e := (*Error)(nil); errors.As(err, &e) {
		return e.Code != ErrKeyExists
	}
	return errors.Is(err, ctx.Err())
}

// validateReads runs a commit machine without keys, which repeats the reads at the current timestamp. If the failure is
// retryable, it is stored in t.retry.
func (t *Txn) validateReads(ctx context.Context, op string, deadline ports.Instant) error {
	c := t.snapshot.client
	if err := cmp.Or(c.checkCall(ctx, op, txnKeys), t.checkReadCount(op)); err != nil {
		return err
	}
	operation := poolsOf(c).commits.Op()
	defer operation.Release()
	operation.Machine.Init(txn.Params{
		StartTS: t.startTS, Began: t.began, Locks: withSession(t.locks, (*pessimistic.Session).WithoutLocks),
		Deadline: deadline, Attributes: t.snapshot.options.attributes, Reads: t.reads.freeze(),
	})
	var o txn.Outcome
	runErr := operation.Run(ctx)
	if commitResult(&operation.Machine, runErr, &o); o.Kind == txn.Committed {
		t.showReads(operation.Machine.ValidatedAt())
		return nil
	}
	e := opError(ctx, op, Aborted, runErr, &o.Failure)
	e.StartTS = t.startTS
	if key, rng := changedRead(&operation.Machine); key != nil || rng != nil {
		e.Key, e.Range = key, rng
	}
	if txn.Retryable(&o.Failure) {
		t.retry = &retryCause{err: e, outcome: o}
	}
	return e
}

// checkReadCount rejects the commit of a transaction that has read more than it could record.
func (t *Txn) checkReadCount(op string) error {
	if n := t.reads.len(); n > MaxSerializableReads {
		return tooLarge(op, argumentReads, n, MaxSerializableReads)
	}
	return nil
}

// argumentReads is the [Error.Argument] of a transaction with too many reads.
const argumentReads = "reads"

// changedRead returns a copy of the key or the range whose validation has failed a commit, if there is one.
func changedRead(m *txn.Commit) (key []byte, rng *KeyRange) {
	change, failed := m.Changed()
	if !failed || change.Key != nil {
		return bytes.Clone(change.Key), nil
	}
	copied := cloneRange(change.Range)
	return nil, &copied
}
