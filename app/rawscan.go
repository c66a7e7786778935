package app

import (
	"context"
	"iter"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// Scan iterates over a range in key order, reading pages as the loop needs them. Without options it reads all keys. An
// error ends the loop. The scan is not a snapshot: it may or may not see concurrent writes.
func (r *Raw) Scan(ctx context.Context, opts ...ScanOption) iter.Seq2[KV, error] {
	const op = "raw scan"
	return observeSeq(r.client, ctx, op, r.settings.cost, func(ctx context.Context, yield yieldPair) {
		s := scan{op: op, pages: r}
		if err := r.beginScan(ctx, &s, opts); err != nil {
			yield(KV{}, err)
			return
		}
		var noWrites buffer.View
		s.run(ctx, &noWrites, yield)
	})
}

// beginScan validates the call and initializes s from the options.
func (r *Raw) beginScan(ctx context.Context, s *scan, opts []ScanOption) error {
	if err := r.checkCall(ctx, s.op); err != nil {
		return err
	}
	return s.begin(r.client, opts)
}

// page implements pager.
func (r *Raw) page(ctx context.Context, s *scan, limit int) ([]ports.KV, error) {
	if err := r.client.checkKeyspaceState(s.op); err != nil {
		return nil, err
	}
	o := poolsOf(r.client).rawPages.Op()
	o.Machine.Init(s.rest, limit, s.settings.reverse, s.settings.keysOnly, r.settings.options, r.client.deadline(ctx))
	o.Machine.Reuse(s.pageBuf)
	runErr := o.Run(ctx)
	var pairs []ports.KV
	var err error
	if f := o.Machine.Failure(); runErr != nil || f.Failed() {
		err = opError(ctx, s.op, NotApplied, runErr, f)
	} else {
		pairs = o.Machine.Pairs()
		s.pageBuf = pairs
		s.setRest(o.Machine.Next())
	}
	o.Release()
	return pairs, err
}

// check implements pager. Unlike a transaction, a raw view is always usable.
func (r *Raw) check(string) error { return nil }
