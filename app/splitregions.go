package app

import (
	"bytes"
	"context"
	"slices"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/ports"
)

// SplitOption shapes [Admin.SplitRegions].
type SplitOption interface{ applySplit(*splitSettings) }

type splitSettings struct{ scatter, wait bool }

type splitOption splitSettings

func (o splitOption) applySplit(s *splitSettings) { *s = splitSettings(o) }

// Scatter spreads the new regions over the stores, and waits until they have moved. PD refuses regions that
// are hot, as after recent traffic, or have fewer replicas than its max-replicas: if it accepts none for 100 seconds,
// the call is [ErrRejected], and the regions are split all the same. With a single store there is nothing to do.
func Scatter() SplitOption { return splitOption{scatter: true, wait: true} }

// ScatterWithoutWaiting lets PD spread the new regions over the stores in the background. It gives up the regions
// that PD refuses after 3 seconds, with the error of [Scatter].
func ScatterWithoutWaiting() SplitOption { return splitOption{scatter: true} }

// SplitRegions splits regions such that one begins at each of the keys, and returns these in the order of the keys. It
// is for ranges that will soon get much data: TiKV splits regions by itself, but only when they have become large. Keys
// at which regions begin already are no error, so that the call can be repeated.
//
// It waits until PD knows the new regions and their leaders, so that [Admin.Regions] and [Admin.ForEachRegion] find
// them. If PD has not after 10 seconds, or half of the time that ctx leaves, they are returned as the stores have
// described them, perhaps with Leader 0.
//
// It has no time limit but that of ctx. On an error it returns the regions that are there nevertheless. PD merges small
// regions again after a while (split-merge-interval, an hour by default).
func (a *Admin) SplitRegions(ctx context.Context, keys [][]byte, opts ...SplitOption) (_ []Region, err error) {
	const op = "split regions"
	c := a.client
	defer c.observe(&ctx, &err, op, len(keys), nil).end(&err)
	if err := c.checkCall(ctx, op, anyKeys); err != nil {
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
	if err != nil || len(regions) == 0 {
		return regions, err
	}
	a.awaitReported(ctx, op, regions)
	if !s.scatter {
		return regions, nil
	}
	return regions, a.scatter(ctx, op, regions, s.wait)
}

// awaitReported waits until PD has the regions of a split with their leaders, and replaces them with PD's records. The
// split is done, so that a failure only ends the wait.
func (a *Admin) awaitReported(ctx context.Context, op string, regions []Region) {
	brief := &Admin{client: a.client, keys: a.keys, until: a.client.driver.Now().Add(reportTimeout)}
	codec, waiting := a.client.codecs[a.kind()], reportWait{left: reportTimeout}
	for len(regions) > 0 {
		page, _, err := brief.regions(ctx, op, ports.Query{
			Kind: ports.QueryRegions, Key: codec.RegionKey(nil, regions[0].Range.Start),
			End: codec.RegionBound(nil, regions[len(regions)-1].Range.End), Limit: regionPage, Fresh: true,
		})
		if err != nil {
			return
		}
		n := a.takeReported(regions, page)
		if regions = regions[n:]; n > 0 {
			continue
		}
		if again, err := waiting.pause(ctx, a.client); !again || err != nil {
			return
		}
	}
}

// takeReported returns how many regions, from the first on, a page of PD shows as split and led.
func (a *Admin) takeReported(regions []Region, page []ports.Region) (n int) {
	for _, known := range page {
		known = a.decoded(known)
		for ; n < len(regions) && known.Range.Contains(regions[n].Range.Start); n++ {
			if known.Leader == 0 || known.Epoch.Version < regions[n].Epoch.Version {
				return n
			}
			if bytes.Equal(known.Range.Start, regions[n].Range.Start) { // otherwise it was merged since
				regions[n] = cloneRegion(known)
			}
		}
	}
	return n
}

// cloneRegion copies the peers of a decoded region, since an answer of PD is shared.
func cloneRegion(r Region) Region {
	r.Peers, r.Down = slices.Clone(r.Peers), slices.Clone(r.Down)
	return r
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
	return regions, opError(ctx, op, outcome, run, &failure)
}
