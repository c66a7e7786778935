package app

import (
	"bytes"
	"context"
	"slices"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/ports"
)

// SplitOption configures [Admin.SplitRegions].
type SplitOption interface{ applySplit(*splitSettings) }

type splitSettings struct{ scatter, wait bool }

type splitOption splitSettings

func (o splitOption) applySplit(s *splitSettings) { *s = splitSettings(o) }

// Scatter spreads the new regions over the stores, and waits until they have moved. PD rejects regions that are hot, as
// after recent traffic, or that have fewer replicas than max-replicas. If PD accepts no region for 100 seconds, the
// call fails with [ErrRejected], but the regions stay split. With a single store the option has no effect.
func Scatter() SplitOption { return splitOption{scatter: true, wait: true} }

// ScatterWithoutWaiting makes PD spread the new regions over the stores in the background. Regions that PD rejects are
// retried for 3 seconds; the call then fails as with [Scatter].
func ScatterWithoutWaiting() SplitOption { return splitOption{scatter: true} }

// SplitRegions splits regions so that a region starts at each key, and returns those regions in key order. Use it to
// pre-split a range that will soon receive much data: TiKV splits regions only after they have grown large. A key that
// already starts a region is not an error, so the call can be repeated.
//
// The call waits until PD knows the new regions and their leaders, so that [Admin.Regions] and [Admin.ForEachRegion]
// find them. After 10 seconds, or half of the time until the deadline of ctx, it returns the regions as the stores
// described them, possibly with Leader 0.
//
// Only ctx limits the call's duration. On an error it still returns the regions that exist so far. PD merges small
// regions again after split-merge-interval, an hour by default.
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

// awaitReported waits until PD knows the new regions and their leaders, and replaces them with PD's records. The split
// has already succeeded, so an error only ends the wait.
func (a *Admin) awaitReported(ctx context.Context, op string, regions []Region) {
	bounded := &Admin{client: a.client, keyKind: a.keyKind, deadline: a.client.driver.Now().Add(reportTimeout)}
	codec, backoff := a.client.codecs[a.kind()], reportBackoff{left: reportTimeout}
	for len(regions) > 0 {
		page, _, err := bounded.queryRegions(ctx, op, ports.Query{
			Kind: ports.QueryRegions, Key: codec.RegionKey(nil, regions[0].Range.Start),
			End: codec.RegionBound(nil, regions[len(regions)-1].Range.End), Limit: regionPageSize, Fresh: true,
		})
		if err != nil {
			return
		}
		n := a.takeReported(regions, page)
		if regions = regions[n:]; n > 0 {
			continue
		}
		if again, err := backoff.wait(ctx, a.client); !again || err != nil {
			return
		}
	}
}

// takeReported counts the leading regions that a page from PD shows as split and with a leader, and replaces them with
// PD's records.
func (a *Admin) takeReported(regions []Region, page []ports.Region) (n int) {
	for _, known := range page {
		known = a.decodeRegion(known)
		for ; n < len(regions) && known.Range.Contains(regions[n].Range.Start); n++ {
			if known.Leader == 0 || known.Epoch.Version < regions[n].Epoch.Version {
				return n
			}
			if bytes.Equal(known.Range.Start, regions[n].Range.Start) { // otherwise it has been merged meanwhile
				regions[n] = cloneRegion(known)
			}
		}
	}
	return n
}

// cloneRegion copies the peers of a decoded region, since PD's response is shared.
func cloneRegion(r Region) Region {
	r.Peers, r.Down = slices.Clone(r.Peers), slices.Clone(r.Down)
	return r
}

// split splits regions at keys, which must be sorted and distinct.
func (a *Admin) split(ctx context.Context, op string, keys [][]byte) ([]Region, error) {
	pool := poolsOf(a.client).splits
	if a.kind() == rawKeys {
		pool = poolsOf(a.client).rawSplits
	}
	regions, err := runSplit(ctx, a, op, pool, admin.SplitSpec{Keys: keys, Raw: a.kind() == rawKeys})
	for i := range regions {
		regions[i] = a.decodeRegion(regions[i])
	}
	return regions, err
}

// runSplit runs a split operation from pool, whose codec determines how keys are encoded. The returned regions have
// their bounds in PD's encoding.
func runSplit(
	ctx context.Context, a *Admin, op string, pool *drive.Pool[admin.Split], spec admin.SplitSpec,
) ([]Region, error) {
	if len(spec.Keys) == 0 {
		return nil, nil
	}
	spec.Patience, spec.Deadline = jobStepTimeout, a.capDeadline(a.client.jobDeadline(ctx))
	o := pool.Op()
	o.Machine.Init(spec)
	o.Endable()
	runErr := o.Run(ctx)
	regions, changed, failure := o.Machine.Regions(), o.Machine.Changed(), *o.Machine.Failure()
	runErr = closedIfCancelled(ctx, runErr, &failure)
	o.Release()
	regions = slices.DeleteFunc(regions, func(r Region) bool { return r.ID == 0 })
	if runErr == nil && !failure.Failed() {
		return regions, nil
	}
	outcome := NotApplied
	if changed || runErr != nil {
		outcome = Unknown
	}
	return regions, opError(ctx, op, outcome, runErr, &failure)
}
