package table

import (
	"cmp"
	"context"
	"iter"
	"math"

	"github.com/tikvx/tikvx/app"
)

// scanPage is the largest page that Scan reads from an index. With the pair that a page reads ahead, it fills one
// request of a scan.
const scanPage = 255

// Scan returns a sequence of the records of a query. It reads page by page as the loop advances, and can fail like
// [Table.Page]. An error is the last item of the sequence.
//
// Like [app.Txn.Scan], it sees a transaction's own writes as they were when the loop began. The loop's body may write:
// each record appears once, and those that the body inserts do not appear. A record that the body has changed or
// deleted before its turn still appears with its old value. If the body writes other records than the current one,
// change them all with [Table.Update], which reads the latest value.
//
// After [app.Txn.Advance] the loop continues at the new timestamp, so a record that another transaction has moved can
// appear twice or never.
func (t *Table[R]) Scan(ctx context.Context, r app.Reader, q Query) iter.Seq2[R, error] {
	q.Limit = cmp.Or(q.Limit, math.MaxInt)
	return func(yield func(R, error) bool) {
		err := t.checkCall(ctx, "reader", r == nil)
		switch {
		case err != nil:
		case t.isSecondary(t.indexOf(q.Range.Start)):
			err = t.scanIndex(ctx, r, q, yield)
		default:
			err = t.scanRecords(ctx, r, q, yield)
		}
		if err != nil {
			yield(*new(R), err)
		}
	}
}

// scanRecords yields the records of a range of the table. It needs only one scan, which hides the body's writes.
func (t *Table[R]) scanRecords(ctx context.Context, r app.Reader, q Query, yield func(R, error) bool) error {
	_, opts, err := t.plan(q)
	if err != nil {
		return err
	}
	for kv, err := range r.Scan(ctx, append(opts, app.Limit(q.Limit))...) {
		if err != nil {
			return err
		}
		record, err := t.load(kv.Key, kv.Value)
		if err != nil || !yield(record, nil) {
			return err
		}
	}
	return nil
}

// scanIndex yields the records of a range of an index. One scan would hide the body's writes of entries, but not those
// of the records to which the entries lead. So all reads use a reader that hides them.
func (t *Table[R]) scanIndex(ctx context.Context, r app.Reader, q Query, yield func(R, error) bool) error {
	frozen, holdsLock := app.Access{}.FreezeWrites(r)
	p := &pager{reader: r, source: frozen, finished: map[string]bool{}}
	left := q.Limit
	q.Limit = min(left, scanPage)
	for {
		records, next, err := t.page(ctx, p, q)
		if err != nil {
			return err
		}
		for _, record := range records {
			left--
			if !yield(record, nil) || left == 0 {
				return nil
			}
		}
		if next == "" {
			return nil
		}
		// Later reads return a locked record's newest version, which can have other entries than the scan has found.
		for _, entry := range p.found {
			if holdsLock(entry.Value) {
				p.finished[string(entry.Value)] = true
			}
		}
		q.Cursor, q.Limit = next, scanPage // a small limit would be slow among the keys of one record
	}
}
