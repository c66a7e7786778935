package app

import (
	"context"
	"iter"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/ports"
)

// Scan reads a range page by page, in key order, while the loop over it goes on; with
// no option it reads everything. An error is the last thing that it yields. It is not
// one moment: what is written while it runs may be met or not.
func (r *Raw) Scan(ctx context.Context, opts ...ScanOption) iter.Seq2[KV, error] {
	const op = "raw scan"
	return observeSeq(r.client, ctx, op, r.settings.cost, func(ctx context.Context, yield yieldPair) {
		s := scan{op: op, pages: r}
		if err := r.begin(ctx, &s, opts); err != nil {
			yield(KV{}, err)
			return
		}
		var nothing buffer.View
		s.run(ctx, &nothing, yield)
	})
}

// begin checks a scan before anything is sent.
func (r *Raw) begin(ctx context.Context, s *scan, opts []ScanOption) error {
	if err := r.enter(ctx, s.op); err != nil {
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
	run := o.Run(ctx)
	var pairs []ports.KV
	var err error
	if f := o.Machine.Failure(); run != nil || f.Failed() {
		err = failed(ctx, s.op, NotApplied, run, f)
	} else {
		pairs = o.Machine.Pairs()
		s.pageBuf = pairs
		s.setRest(o.Machine.Next())
	}
	o.Release()
	return pairs, err
}

// check implements pager: raw keys never end.
func (r *Raw) check(string) error { return nil }
