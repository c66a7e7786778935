package s3store

import (
	"context"
	"errors"
	"io"
	"sync"
)

// parallelRanges is the number of connections of a large download. Each has a range of minPart/2 bytes in memory.
const parallelRanges = 8

// rangedDownload reads the start of a large object from its first response, and the rest in concurrent ranges of the
// same version. If the first range fails, as when the service ignores Range, it reads on from the first response. If
// the service ignores a later range, it requests the rest over one connection.
type rangedDownload struct {
	whole *download
	// cancel ends the requests of the ranges. It is nil until they begin.
	cancel   context.CancelFunc
	ctx      context.Context
	fetching sync.WaitGroup
	// queue has the ranges that Read has yet to return, and is empty while Read uses whole. They end at requested.
	queue     []*objectRange
	requested int64
}

// objectRange is a range of an object. The fields after done are valid once that is closed.
type objectRange struct {
	offset         int64
	done           chan struct{}
	buffer, unread []byte
	err            error
	// isIgnored is set if the service has responded with something else than the range.
	isIgnored bool
}

// Read implements [io.Reader].
func (d *rangedDownload) Read(p []byte) (int, error) {
	w := d.whole
	isPastStart := w.offset >= w.store.minPart/16 // a reader that stops early, as at a wrong key, requests no range
	if d.cancel == nil && isPastStart && w.offset < w.size && w.store.hasRanges.CompareAndSwap(false, true) {
		d.begin()
	}
	if len(d.queue) == 0 {
		return w.Read(p)
	}
	r := d.queue[0]
	<-r.done
	if r.isIgnored {
		d.dropRanges()
		w.offset, w.maySkip = r.offset, true
		w.retrier = w.store.newRetrier(w.retrier.op)
		w.err = w.retrier.do(w.ctx, w.get)
		return w.Read(p)
	}
	if r.err != nil {
		return 0, r.err
	}
	if len(r.unread) == 0 { // the last range stays in the queue
		return 0, io.EOF
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	if len(r.unread) == 0 && len(d.queue) > 1 {
		d.queue = d.queue[1:]
		d.request(r.buffer)
	}
	return n, nil
}

// begin requests the first ranges, and closes the first response if the service sends one.
func (d *rangedDownload) begin() {
	d.ctx, d.cancel = context.WithCancel(d.whole.ctx)
	d.requested = d.whole.offset
	for range parallelRanges {
		d.request(make([]byte, d.whole.store.minPart/2))
	}
	<-d.queue[0].done
	if d.queue[0].err != nil {
		d.dropRanges()
	} else {
		_ = d.whole.Close() // the rest of the body is not read
	}
}

// request starts to fetch the next range into buffer, unless all ranges have been requested.
func (d *rangedDownload) request(buffer []byte) {
	w := d.whole
	part := &download{
		ctx: d.ctx, store: w.store, name: w.name, etag: w.etag, retrier: w.store.newRetrier(w.retrier.op),
		offset: d.requested, size: min(d.requested+int64(len(buffer)), w.size),
	}
	if part.offset == w.size {
		return
	}
	r := &objectRange{
		offset: part.offset, done: make(chan struct{}), buffer: buffer, unread: buffer[:part.size-part.offset],
	}
	d.queue, d.requested = append(d.queue, r), part.size
	d.fetching.Go(func() {
		defer close(r.done)
		r.err = part.retrier.do(part.ctx, part.get)
		if r.err == nil {
			defer part.Close()
			_, r.err = io.ReadFull(part, r.unread)
		}
		r.isIgnored = errors.Is(r.err, errNoResume)
	})
}

// dropRanges ends the requests of the ranges, and lets another download fetch ranges.
func (d *rangedDownload) dropRanges() {
	if len(d.queue) > 0 {
		d.cancel()
		d.fetching.Wait()
		d.queue = nil
		d.whole.store.hasRanges.Store(false)
	}
}

// Close implements [io.Closer].
func (d *rangedDownload) Close() error {
	d.dropRanges()
	return d.whole.Close()
}
