package app

import (
	"context"

	"github.com/tikvx/tikvx/core/buffer"
)

// Iterator iterates over the pairs of a range, for code that cannot use a range loop over Scan, such as code that
// merges several ranges or implements its own iterator interface. It returns the same pairs as Scan, and reads a page
// only when Next needs it.
//
//	it := snapshot.Iterator(ctx, tikvx.Prefix(prefix))
//	defer it.Close()
//	for it.Next() {
//		use(it.Key(), it.Value())
//	}
//	return it.Err()
//
// Hooks see each page as a separate call. Between calls an iterator holds only memory: no goroutine, request or lock.
// An iterator that is dropped without Close is therefore simply garbage-collected. It is not safe for concurrent use.
// The zero Iterator is exhausted.
type Iterator struct {
	ctx     context.Context
	scan    scan
	overlay buffer.Overlay
	// count is the number of pairs returned so far, and pair is the current pair.
	count int
	pair  KV
	err   error
}

// Iterator returns an iterator over the pairs that [Snapshot.Scan] yields for the same arguments. It is positioned
// before the first pair. Its requests use ctx. If the arguments are invalid, Next returns false and Err returns the
// error.
func (s *Snapshot) Iterator(ctx context.Context, opts ...ScanOption) *Iterator {
	i := &Iterator{ctx: ctx, scan: scan{op: "scan", pages: s, client: s.client, cost: s.options.cost}}
	i.begin(buffer.View{}, s.beginScan(ctx, &i.scan, opts))
	return i
}

// Iterator returns an iterator over the pairs that [Txn.Scan] yields for the same arguments; see [Snapshot.Iterator].
// It sees the transaction's own writes as they were when Iterator was called. When the transaction finishes, the
// iterator fails with [ErrFinished].
func (t *Txn) Iterator(ctx context.Context, opts ...ScanOption) *Iterator {
	i := &Iterator{ctx: ctx, scan: scan{
		op: "scan", pages: &txnPager{txn: t}, client: t.snapshot.client, cost: t.snapshot.options.cost,
	}}
	i.begin(t.beginScan(ctx, &i.scan, opts))
	return i
}

// Iterator returns an iterator over the pairs that [Raw.Scan] yields for the same
// arguments; see [Snapshot.Iterator].
func (r *Raw) Iterator(ctx context.Context, opts ...ScanOption) *Iterator {
	i := &Iterator{ctx: ctx, scan: scan{op: "raw scan", pages: r, client: r.client, cost: r.settings.cost}}
	i.begin(buffer.View{}, r.beginScan(ctx, &i.scan, opts))
	return i
}

func (i *Iterator) begin(view buffer.View, err error) {
	if err != nil {
		i.end(err)
		return
	}
	i.scan.initOverlay(&i.overlay, &view)
}

// end drops all state except the error, which leaves an exhausted iterator.
func (i *Iterator) end(err error) { *i = Iterator{err: err} }

// Next advances to the next pair. It returns false after the last pair, after Close, and after an error, which Err
// returns.
func (i *Iterator) Next() bool {
	pair, found, err := i.scan.nextPair(i.ctx, i.count, &i.overlay)
	if !found {
		if err == nil {
			err = i.err // keep the error of an earlier call
		}
		i.end(err)
		return false
	}
	i.pair = pair
	i.count++
	return true
}

// Key returns the key of the current pair. It returns nil before the first Next, and after Next has returned false. The
// caller owns the slice, and may keep and modify it. It shares memory with the other pairs of its page, so an
// application that keeps only a few of many keys should copy them.
func (i *Iterator) Key() []byte { return i.pair.Key }

// Value returns the value of the current pair, or nil with [KeysOnly]. The caller owns the slice; see [Iterator.Key].
func (i *Iterator) Value() []byte { return i.pair.Value }

// Err returns the error that ended the iteration, or nil. Close does not reset it.
func (i *Iterator) Err() error { return i.err }

// Close ends the iteration and releases its memory. It may be called at any time and more than once. It returns the
// same error as Err.
func (i *Iterator) Close() error {
	i.end(i.err)
	return i.err
}
