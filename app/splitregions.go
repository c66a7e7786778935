package app

import (
	"bytes"
	"context"
	"slices"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/admin"
)

// SplitOption shapes [Admin.SplitRegions].
type SplitOption interface{ applySplit(*splitSettings) }

type splitSettings struct{ scatter, wait bool }

type splitOption splitSettings

func (o splitOption) applySplit(s *splitSettings) { *s = splitSettings(o) }

// Scatter spreads the new regions over the stores, and waits until they have moved.
func Scatter() SplitOption { return splitOption{scatter: true, wait: true} }

// ScatterWithoutWaiting lets PD spread the new regions over the stores in the background.
func ScatterWithoutWaiting() SplitOption { return splitOption{scatter: true} }

// SplitRegions splits regions such that one begins at each of the keys, and returns these in the order of the keys. It
// is for ranges that will soon get much data: TiKV splits regions by itself, but only when they have become large. Keys
// at which regions begin already are no error, so that the call can be repeated.
//
// It has no time limit but that of ctx. On an error it returns the regions that are there nevertheless. PD merges small
// regions again after a while (split-merge-interval, an hour by default).
func (a *Admin) SplitRegions(ctx context.Context, keys [][]byte, opts ...SplitOption) (_ []Region, err error) {
	const op = "split regions"
	c := a.client
	defer c.observe(&ctx, &err, op, len(keys), nil).end(&err)
	if err := c.ready(ctx, op, anyKeys); err != nil {
		return nil, err
	}
	for _, k := range keys {
		if err := c.checkKey(op, k); err != nil {
			return nil, err
		}
	}
	var s splitSettings
	for _, o := range opts {
		if o != nil {
			o.applySplit(&s)
		}
	}
	keys = slices.Clone(keys)
	slices.SortFunc(keys, bytes.Compare)
	regions, err := a.split(ctx, op, slices.CompactFunc(keys, bytes.Equal))
	if err != nil || !s.scatter || len(regions) == 0 {
		return regions, err
	}
	return regions, a.scatter(ctx, op, regions, s.wait)
}

// split makes keys, which are sorted and distinct, the first ones of regions.
func (a *Admin) split(ctx context.Context, op string, keys [][]byte) ([]Region, error) {
	pool := poolsOf(a.client).splits
	if a.kind() == rawKeys {
		pool = poolsOf(a.client).rawSplits
	}
	regions, err := splitBy(ctx, a, op, pool, admin.SplitSpec{Keys: keys, Raw: a.kind() == rawKeys})
	for i := range regions {
		regions[i] = a.decoded(regions[i])
	}
	return regions, err
}

// splitBy is split with the machines of a pool, which decides what keys are. The regions have the bounds of PD.
func splitBy(
	ctx context.Context, a *Admin, op string, pool *drive.Pool[admin.Split], spec admin.SplitSpec,
) ([]Region, error) {
	if len(spec.Keys) == 0 {
		return nil, nil
	}
	spec.Patience, spec.Deadline = jobPatience, a.within(a.client.jobDeadline(ctx))
	o := pool.Op()
	o.Machine.Init(spec)
	o.Endable()
	run := o.Run(ctx)
	regions, changed, failure := o.Machine.Regions(), o.Machine.Changed(), *o.Machine.Failure()
	run = closedInstead(ctx, run, &failure)
	o.Release()
	regions = slices.DeleteFunc(regions, func(r Region) bool { return r.ID == 0 })
	if run == nil && !failure.Failed() {
		return regions, nil
	}
	outcome := NotApplied
	if changed || run != nil {
		outcome = Unknown
	}
	return regions, failed(ctx, op, outcome, run, &failure)
}
