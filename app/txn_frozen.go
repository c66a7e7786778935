package app

import (
	"bytes"
	"context"
	"iter"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
)

// FreezeWrites returns a reader for a loop that makes several calls, and must not see the writes of its own body. If r
// is a transaction or wraps one, the reader's Scan and BatchGet see the transaction's writes as they were at its first
// Scan. The reader is not safe for concurrent use.
func (Access) FreezeWrites(r Reader) Reader { return &frozenReader{Reader: r} }

// IsOutdated reports whether a reader from [Access.FreezeWrites] would now return a locked version that differs from a
// pair that it has returned. It sends no request.
func (Access) IsOutdated(frozen Reader, kv KV) bool {
	f, ok := frozen.(*frozenReader)
	return ok && f.txn != nil && !f.writes.Has(kv.Key) && f.txn.lockedOtherThan(kv.Key, kv.Value, true)
}

// Superseded returns those of the keys whose locked version differs from the version at the read timestamp, with the
// values at that timestamp. The value of an absent key is nil. The result is empty unless r is a transaction, or a
// reader from [Access.FreezeWrites] that has scanned one. Only keys with a locked version cost a request.
func (Access) Superseded(ctx context.Context, r Reader, keys [][]byte) (_ []KV, err error) {
	const op = "batch get"
	t := txnOf(r)
	if t == nil {
		return nil, nil
	}
	locked := t.lockedVersions()
	keys = slices.DeleteFunc(slices.Clone(keys), func(key []byte) bool { return !locked.Has(key) })
	if len(keys) == 0 {
		return nil, nil
	}
	defer t.snapshot.client.observe(&ctx, &err, op, len(keys), t.snapshot.options.cost).end(&err)
	return t.readSuperseded(ctx, op, keys)
}

// Conflict returns an [ErrConflict] for a key that [Access.Superseded] has returned. [Client.Update] retries the
// transaction after it.
func (Access) Conflict(r Reader, op string, key []byte, text string) *Error {
	e := &Error{Code: ErrConflict, Op: op, Outcome: Aborted, Key: bytes.Clone(key), Text: text}
	if t := txnOf(r); t != nil {
		return t.attribute(e, &sm.Failure{Code: sm.FailConflict})
	}
	return e
}

// txnOf returns the transaction that r is, or that r has scanned if it is a frozenReader. Otherwise it returns nil.
func txnOf(r Reader) *Txn {
	if f, ok := r.(*frozenReader); ok {
		return f.txn
	}
	t, _ := r.(*Txn)
	return t
}

// frozenReader is the reader of [Access.FreezeWrites]. It is also an option of its own scans, and so reaches a
// transaction through an application's implementation of [Reader].
type frozenReader struct {
	Reader
	// txn and writes are set by the first scan of a transaction.
	txn    *Txn
	writes buffer.View
}

func (f *frozenReader) applyScan(s *scanSettings) { s.frozen = f }

// writesOf returns the writes that a scan of t merges. f may be nil. The caller may call buffer.View.
func (f *frozenReader) writesOf(t *Txn) buffer.View {
	if f != nil && f.txn == nil {
		f.txn, f.writes = t, t.buffer.View()
	}
	if f != nil && f.txn == t {
		return f.writes
	}
	return t.buffer.View()
}

// Scan implements [Reader].
func (f *frozenReader) Scan(ctx context.Context, opts ...ScanOption) iter.Seq2[KV, error] {
	return f.Reader.Scan(ctx, append(slices.Clip(opts), f)...)
}

// BatchGet implements [Reader]. It bypasses the wrapped reader only if that would show a later write.
func (f *frozenReader) BatchGet(ctx context.Context, keys [][]byte) (_ Pairs, err error) {
	const op = "batch get"
	t := f.txn
	if t == nil || !f.anyRewritten(keys) {
		return f.Reader.BatchGet(ctx, keys)
	}
	defer t.snapshot.client.observe(&ctx, &err, op, len(keys), t.snapshot.options.cost).end(&err)
	return t.readKeys(ctx, op, keys, &f.writes)
}

// anyRewritten reports whether the write buffer may differ from the frozen writes at one of the keys.
func (f *frozenReader) anyRewritten(keys [][]byte) bool {
	t := f.txn
	if t.guard.enterRead() != guardOK {
		return true // readKeys reports the error
	}
	defer t.guard.leaveRead()
	return slices.ContainsFunc(keys, func(key []byte) bool {
		before, stateBefore := f.writes.Get(key)
		now, state := t.buffer.Get(key)
		return state != stateBefore || !bytes.Equal(now, before)
	})
}
