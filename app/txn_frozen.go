package app

import (
	"bytes"
	"context"
	"iter"
	"slices"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/pessimistic"
)

// FreezeWrites returns a reader for a loop that makes several calls, and must not see the writes of its own body. If r
// is a transaction or wraps one, the reader's Scan and BatchGet see the transaction's writes as they were at its first
// Scan. After that Scan, holdsLock reports whether the transaction has a pessimistic lock on a key. Neither result is
// safe for concurrent use.
func (Access) FreezeWrites(r Reader) (frozen Reader, holdsLock func(key []byte) bool) {
	f := &frozenReader{Reader: r}
	return f, f.holdsLock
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

func (f *frozenReader) holdsLock(key []byte) bool {
	return f.txn != nil && withSession(&f.txn.locks, func(s *pessimistic.Session) bool { return s.Granted(key) })
}
