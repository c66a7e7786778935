package app

import (
	"bytes"
	"context"
	"errors"
	"strconv"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

const (
	// deletedKeys bounds the keys of one batch of [Client.DeleteRange]. Their prewrites go to
	// all regions at once, so that the requests one after the other are those that look for
	// the keys; a larger batch would save little, and lock its keys for longer.
	deletedKeys = 4096
	// deletedPages bounds the pages that one batch reads: where few keys are left, its
	// timestamp must not become old.
	deletedPages = 16
)

// DeleteRange removes the keys of a range when the transaction commits: those that it
// sees now, its own writes among them. Only keys are read for it, no values. What other
// transactions add to the range meanwhile stays, and is no conflict.
//
// Each deleted key counts against the transaction's limit ([Limits]). When the range
// has more, DeleteRange fails with [ErrTooLarge], and [Client.DeleteRange] is what
// can delete it. On any error the transaction is as it was before the call, and can be
// used further.
//
// A [Pipelined] transaction also deletes the keys that it has flushed. It keeps all keys that the call deletes in
// memory until its next flush, even if they exceed [BufferSize].
func (t *Txn) DeleteRange(ctx context.Context, r KeyRange) (err error) {
	const op = "delete range"
	defer t.snapshot.client.observe(&ctx, &err, op, 0, t.snapshot.options.cost).end(&err)
	s := scan{op: op, pages: enteredPages{t}}
	if err := t.snapshot.beginScan(ctx, &s, []ScanOption{rangeOption(r), KeysOnly()}); err != nil {
		return err
	}
	if err := t.enter(op); err != nil {
		return err
	}
	defer t.gate.leaveWrite()
	t.locks.scanTS()
	before, view := t.buffer.Savepoint(), t.buffer.View()
	err = nil // without a key in the range nothing else sets it
	s.run(ctx, &view, func(kv KV, failure error) bool {
		if err = failure; err == nil {
			err = t.deleteFound(op, kv.Key)
		}
		return err == nil
	})
	if err == nil && t.pipe != nil {
		err = t.pipe.eachFlushed(ctx, op, r, func(key []byte) error { return t.deleteFound(op, key) })
	}
	if err != nil {
		t.buffer.RollbackTo(before)
	}
	return err
}

// enteredPages reads pages for a call that has entered the gate of its transaction.
type enteredPages struct{ *Txn }

// check implements pager.
func (enteredPages) check(string) error { return nil }

// deleteFound writes a tombstone for a key of a range.
func (t *Txn) deleteFound(op string, key []byte) error {
	if err := t.checkNotShared(op, key); err != nil {
		return err
	}
	refusal := t.buffer.Delete(key)
	err := t.accept(op, key, nil, refusal)
	var e *Error
	if refusal == buffer.TxnTooLarge && errors.As(err, &e) {
		e.Text = "the range has more keys; Client.DeleteRange deletes them in batches"
	}
	return err
}

// DeleteRange removes all keys of a range, however many there are, in batches of some
// thousand keys. It is not atomic: each batch is a transaction of its own, and others
// can see some keys gone and others not. Keys that are written into the range while it
// runs may be deleted or stay. [Txn.DeleteRange] is atomic.
//
// A batch that meets a conflict is run again, with fewer keys if need be. It has the
// time that ctx leaves, or that [WithDefaultTimeout] says when ctx has no deadline; the
// whole job may take longer than that. Stores whose disks are almost full refuse it
// without [DeleteOnFullDisk].
//
// When DeleteRange fails, the report says how far it came, and the same call on each
// range of its Rest goes on; to call it again on the whole range is right, too, and
// costs a look at the keys that are left. The keys that Items counts are gone. The
// outcome of the error is [Aborted] if nothing was deleted. Otherwise it is [Unknown]:
// a part was deleted, or the batch that failed, with which Rest begins, may have been
// committed or may yet be.
func (c *Client) DeleteRange(ctx context.Context, r KeyRange, opts ...RangeOption) (_ RangeReport, err error) {
	settings := c.rangeSettingsOf(opts)
	defer c.observe(&ctx, &err, deletionOp, 0, settings.cost).end(&err)
	d := deletion{
		client: c, settings: settings, keys: deletedKeys,
		rest: KeyRange{Start: bytes.Clone(r.Start), End: bytes.Clone(r.End)}, more: true,
	}
	if err := d.check(ctx); err != nil {
		return d.report(), err
	}
	for d.more = !r.Empty(); d.more; {
		if err := d.advance(ctx); err != nil {
			return d.report(), d.partial(err)
		}
		if d.settings.progress != nil {
			d.settings.progress(d.report())
		}
	}
	return d.report(), nil
}

// deletion is one call of [Client.DeleteRange].
type deletion struct {
	client   *Client
	settings rangeSettings
	// keys is the number of keys that the next batch may have: fewer after conflicts, since
	// others write there.
	keys           int
	regions, items int
	// rest is what no batch has deleted yet, if more says that there is something.
	rest KeyRange
	more bool
}

const deletionOp = "delete range"

func (d *deletion) check(ctx context.Context) error {
	if err := d.client.ready(ctx, deletionOp, txnKeys); err != nil {
		return err
	}
	if len(d.rest.End) > 0 && bytes.Compare(d.rest.Start, d.rest.End) > 0 {
		return misuse(deletionOp, "range", "end before start")
	}
	return nil
}

func (d *deletion) report() RangeReport {
	r := RangeReport{Regions: d.regions, Items: d.items}
	if d.more {
		r.Rest = []KeyRange{{Start: bytes.Clone(d.rest.Start), End: bytes.Clone(d.rest.End)}}
	}
	return r
}

// partial says of the error that ended the job what became of the whole of it.
func (d *deletion) partial(err error) error {
	var e *Error
	if d.items > 0 && errors.As(err, &e) {
		e.Outcome = Unknown
		if e.Text != "" {
			e.Text += ", "
		}
		e.Text += "after " + strconv.Itoa(d.items) + " keys were deleted"
	}
	return err
}

// advance deletes the first keys of the rest in one transaction. When it meets a conflict, it is run again, and
// locks its keys: on a key that others change all the time, an optimistic one would rarely succeed.
func (d *deletion) advance(ctx context.Context) error {
	c := d.client
	deadline := c.deadline(ctx)
	random := sm.NewRand(c.driver.Draw())
	var policy txn.Retry
	for contested := false; ; contested = true {
		t, err := c.begin(ctx, deletionOp, c.deadline(ctx), []TxnOption{deleting{contested}}, 1)
		if err != nil {
			return err
		}
		t.snapshot.options = readSettings{attributes: d.settings.attributes, notFillCache: true}
		b := batch{scan: scan{op: deletionOp, pages: &t.snapshot}}
		if err := t.snapshot.beginScan(ctx, &b.scan, []ScanOption{rangeOption(d.rest), KeysOnly()}); err != nil {
			return err
		}
		// What was found before a failure is deleted all the same.
		failure := b.collect(ctx, t, d.keys)
		var o txn.Outcome
		if _, err = t.commit(ctx, deletionOp, c.deadline(ctx), &o); err == nil {
			d.pass(&b, t.buffer.Len())
			return failure
		}
		pause, again := policy.Next(&o, c.driver.Now(), deadline, &random)
		if !again {
			return err
		}
		d.keys = max(t.buffer.Len()/2, 1)
		if interrupted := c.sleep(ctx, "txnRetry", pause); interrupted != nil {
			return broken(ctx, deletionOp, Aborted, interrupted)
		}
	}
}

// deleting is the option of a deletion's transactions. It replaces the kind that the client's defaults have chosen.
type deleting struct{ contested bool }

func (o deleting) applyTxn(t *Txn) {
	t.commits.pessimistic, t.commits.lockWrites, t.pipe = o.contested, o.contested, nil
}

// pass notes that a batch is committed.
func (d *deletion) pass(b *batch, keys int) {
	d.regions += b.regions
	d.items += keys
	d.rest, d.more = b.scan.rest, b.scan.more
	d.keys = min(2*d.keys, deletedKeys)
}

// batch looks for the keys that one transaction deletes.
type batch struct {
	scan scan
	// regions is the number of regions that were read to the end of the range in them.
	regions int
}

// collect writes tombstones for the first keys of the range, n at most, and leaves in
// the scan what comes after them.
func (b *batch) collect(ctx context.Context, t *Txn, n int) error {
	s := &b.scan
	for pages := 0; s.more && pages < deletedPages && t.buffer.Len() < n; pages++ {
		limit := min(s.pageLimit, n-t.buffer.Len())
		found, err := t.snapshot.page(ctx, s, limit)
		if err != nil {
			return err
		}
		for _, kv := range found {
			refusal := t.buffer.Delete(kv.Key)
			if refusal == buffer.Accepted {
				continue
			}
			s.setRest(ports.KeyRange{Start: kv.Key, End: s.settings.keyRange.End}, true)
			if refusal == buffer.TxnTooLarge && t.buffer.Len() > 0 {
				return nil
			}
			return t.accept(deletionOp, kv.Key, nil, refusal)
		}
		if len(found) < limit || !s.more {
			b.regions++
		}
	}
	return nil
}
