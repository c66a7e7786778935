package app

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/core/admin"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/internal/drive"
	"github.com/tikvx/tikvx/ports"
)

// SplitOption configures [Admin.SplitRegions].
type SplitOption interface{ applySplit(*splitSettings) }

type splitSettings struct {
	scatter, wait bool
	// group is the name given to ScatterGroup. It is valid if hasGroup is set.
	group    string
	hasGroup bool
}

type scatterOption struct{ wait bool }

func (o scatterOption) applySplit(s *splitSettings) { s.scatter, s.wait = true, o.wait }

// Scatter spreads the new regions over the stores, and waits until they have moved. PD rejects regions that are hot, as
// after recent traffic, or that have fewer replicas than max-replicas. If PD accepts no region for 100 seconds, the
// call fails with [ErrRejected], but the regions stay split. With a single store the option has no effect.
func Scatter() SplitOption { return scatterOption{wait: true} }

// ScatterWithoutWaiting makes PD spread the new regions over the stores in the background. Regions that PD rejects are
// retried for 3 seconds; the call then fails as with [Scatter].
func ScatterWithoutWaiting() SplitOption { return scatterOption{} }

// ScatterGroup names the group within which PD balances the scattered regions. Use one name for the splits of one table
// or job, so that the regions of many small calls are spread evenly together. By default each call is its own group. An
// empty name, or the option without [Scatter] or [ScatterWithoutWaiting], causes [ErrMisuse].
func ScatterGroup(name string) SplitOption { return scatterGroup(name) }

type scatterGroup string

func (o scatterGroup) applySplit(s *splitSettings) { s.group, s.hasGroup = string(o), true }

// Scattering reports whether PD is still moving a region that was scattered, as after [ScatterWithoutWaiting]. It
// returns false once the move has finished or was given up, and for a region that does not exist.
func (a *Admin) Scattering(ctx context.Context, id ports.RegionID) (_ bool, err error) {
	const op = "scattering"
	defer a.client.observe(&ctx, &err, op, 0, nil).end(&err)
	if id == 0 {
		return false, misuse(op, "region", "no region has the ID 0; pass the ID of an existing region")
	}
	reply, err := a.callPD(ctx, op, ports.AdminRequest{Kind: ports.AdminScattering, Region: id})
	return err == nil && reply.Scattering, err
}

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
	if err := checkParallel(op, a.parallel); err != nil {
		return nil, err
	}
	var s splitSettings
	for _, o := range opts {
		if o != nil {
			o.applySplit(&s)
		}
	}
	switch {
	case s.hasGroup && s.group == "":
		return nil, misuse(op, "ScatterGroup", "empty")
	case s.hasGroup && !s.scatter:
		return nil, misuse(op, "ScatterGroup", "it needs Scatter or ScatterWithoutWaiting")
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
	return regions, a.scatter(ctx, op, regions, s)
}

// awaitReported waits until PD knows the new regions and their leaders, and replaces the elements of regions with PD's
// records. The split has already succeeded, so an error only ends the wait.
func (a *Admin) awaitReported(ctx context.Context, op string, regions []Region) {
	bounded := &Admin{client: a.client, keyKind: a.keyKind, deadline: a.client.driver.Now().Add(reportTimeout)}
	backoff := reportBackoff{left: reportTimeout}
	for len(regions) > 0 {
		page, err := bounded.pageOf(ctx, op, regions)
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

// takeReported returns the number of leading elements of regions that page, a response from PD, shows as split and as
// having a leader. It replaces those elements with PD's records.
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
	spec.Workers = max(a.parallel, 0)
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
	e := opError(ctx, op, outcome, runErr, &failure)
	return regions, a.client.nameStepTimeout(ctx, e, spec.Deadline, spec.Patience)
}

const (
	// scatterBatchSize is the maximum number of regions per scatter request: 2,100 a second at a round trip of 30 ms,
	// while each region then needs snapshots sent to its new stores.
	scatterBatchSize = 64
	// minScatterBackoff and maxScatterBackoff bound the delay between scatter requests, and between polls of their
	// progress.
	minScatterBackoff = 50 * time.Millisecond
	maxScatterBackoff = time.Second
	// briefScatterTimeout is how long rejected regions are retried if the caller does not wait for the scatter. It is long
	// enough for the first heartbeat of a new region, but not for a hot region, which PD rejects for minutes.
	briefScatterTimeout = 3 * time.Second
)

// scatter spreads regions evenly over the stores. If s.wait is set, it polls PD until they have moved.
func (a *Admin) scatter(ctx context.Context, op string, regions []Region, s splitSettings) error {
	timeout := briefScatterTimeout
	if s.wait {
		timeout = jobStepTimeout
	}
	group := cmp.Or(s.group, "tikvx-"+strconv.FormatUint(uint64(regions[0].ID), 10))
	ids, err := a.beginScatter(ctx, op, slices.Clone(regions), group, timeout)
	if err != nil {
		return withUnknownOutcome(err)
	}
	for _, id := range ids {
		for backoff := minScatterBackoff; s.wait; backoff = min(2*backoff, maxScatterBackoff) {
			reply, err := a.callPD(ctx, op, ports.AdminRequest{Kind: ports.AdminScattering, Region: id})
			if err != nil {
				return withUnknownOutcome(err)
			}
			if !reply.Scattering {
				break
			}
			if err := a.client.driver.Await(ctx, backoff); err != nil {
				return driverError(ctx, op, Unknown, err)
			}
		}
	}
	return nil
}

// beginScatter asks PD to scatter regions. PD rejects new regions until their leaders have reported them, and regions
// that are hot, lack replicas or have another operator. Each round retries all remaining regions, so that one rejected
// region does not block the others. The call fails if PD accepts no region within timeout. It returns the IDs of the
// accepted regions, and modifies the elements of the slice regions.
func (a *Admin) beginScatter(
	ctx context.Context, op string, regions []Region, group string, timeout time.Duration,
) (accepted []ports.RegionID, _ error) {
	lastProgress := a.client.driver.Now()
	for backoff := minScatterBackoff; ; backoff = min(2*backoff, maxScatterBackoff) {
		ids := make([]ports.RegionID, len(regions))
		for i := range regions {
			ids[i] = regions[i].ID
		}
		left, err := a.scatterOnce(ctx, op, ids, group)
		if err != nil {
			return nil, err
		}
		slices.Sort(left)
		regions = slices.DeleteFunc(regions, func(r Region) bool {
			_, rejected := slices.BinarySearch(left, r.ID)
			if !rejected {
				accepted = append(accepted, r.ID)
			}
			return !rejected
		})
		if len(regions) == 0 {
			return accepted, nil
		}
		if backoff == minScatterBackoff && a.isSingleStore(ctx, op) {
			return accepted, nil // one store never has PD's default of three replicas, and no region could move
		}
		now := a.client.driver.Now()
		if len(regions) < len(ids) {
			lastProgress = now
		}
		if now >= a.capDeadline(lastProgress.Add(timeout)) {
			f := sm.Failure{Code: sm.FailRejected, Text: "the regions are split, but PD does not scatter " +
				strconv.Itoa(len(regions)) + " of them: likely they are hot, have fewer replicas than max-replicas, or are " +
				"being moved"}
			return nil, opError(ctx, op, Unknown, nil, &f)
		}
		if err := a.client.driver.Await(ctx, backoff); err != nil {
			return nil, driverError(ctx, op, Unknown, err)
		}
		regions = a.successors(ctx, op, regions)
	}
}

// successors replaces each region that has merged or split with the region that now has its first key. PD would reject
// the ID of a merged region for ever. A region stays as it is if PD does not report a newer one.
func (a *Admin) successors(ctx context.Context, op string, regions []Region) []Region {
	for rest := regions; len(rest) > 0; {
		page, err := a.pageOf(ctx, op, rest)
		n := 0
		for _, known := range page {
			known = a.decodeRegion(known)
			for ; n < len(rest) && known.Range.Contains(rest[n].Range.Start); n++ {
				if known.Epoch.Version > rest[n].Epoch.Version {
					rest[n] = cloneRegion(known)
				}
			}
		}
		if rest = rest[n:]; err != nil || n == 0 {
			break
		}
	}
	return slices.CompactFunc(regions, func(a, b Region) bool { return a.ID == b.ID })
}

// pageOf returns the first page of PD's records for the span of regions, which are in key order.
func (a *Admin) pageOf(ctx context.Context, op string, regions []Region) ([]ports.Region, error) {
	codec := a.client.codecs[a.kind()]
	page, _, err := a.queryRegions(ctx, op, ports.Query{
		Kind: ports.QueryRegions, Key: codec.RegionKey(nil, regions[0].Range.Start),
		End: codec.RegionBound(nil, regions[len(regions)-1].Range.End), Limit: regionPageSize, Fresh: true,
	})
	return page, err
}

// isSingleStore reports whether PD lists exactly one TiKV store.
func (a *Admin) isSingleStore(ctx context.Context, op string) bool {
	stores, err := a.rowStores(ctx, op)
	return err == nil && len(stores) == 1
}

// scatterOnce sends one scatter request for each batch of regions, and returns the regions that PD rejected.
func (a *Admin) scatterOnce(
	ctx context.Context, op string, ids []ports.RegionID, group string,
) (left []ports.RegionID, _ error) {
	for batch := range slices.Chunk(ids, scatterBatchSize) {
		request := ports.AdminRequest{Kind: ports.AdminScatter, Regions: batch, Group: group}
		switch reply, _, err := a.requestPD(ctx, op, request); {
		case err != nil:
			return nil, err
		case reply.Refusal == ports.AdminAccepted:
			left = append(left, reply.Failed...)
		case reply.Refusal == ports.AdminRefusedNoRegion || reply.Refusal == ports.AdminRefusedOther:
			left = append(left, batch...)
		default:
			return nil, rejectionError(op, &request, reply.Refusal)
		}
	}
	return left, nil
}
