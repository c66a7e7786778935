package app

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

const (
	// scatterBatchSize is the maximum number of regions per scatter request.
	scatterBatchSize = 64
	// minScatterBackoff and maxScatterBackoff bound the delay between scatter requests, and between polls of their
	// progress.
	minScatterBackoff = 50 * time.Millisecond
	maxScatterBackoff = time.Second
	// briefScatterTimeout is how long rejected regions are retried if the caller does not wait for the scatter. It covers
	// the first heartbeat of a new region; PD rejects a hot region for minutes.
	briefScatterTimeout = 3 * time.Second
)

// scatter spreads regions evenly over the stores. If wait is set, it polls PD until they have moved.
func (a *Admin) scatter(ctx context.Context, op string, regions []Region, wait bool) error {
	ids := make([]ports.RegionID, len(regions))
	for i := range regions {
		ids[i] = regions[i].ID
	}
	timeout := briefScatterTimeout
	if wait {
		timeout = jobStepTimeout
	}
	if err := a.beginScatter(ctx, op, ids, timeout); err != nil {
		return withUnknownOutcome(err)
	}
	for _, id := range ids {
		for backoff := minScatterBackoff; wait; backoff = min(2*backoff, maxScatterBackoff) {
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
// region does not block the others. The call fails if PD accepts no region within timeout.
func (a *Admin) beginScatter(ctx context.Context, op string, ids []ports.RegionID, timeout time.Duration) error {
	group := "tikvx-" + strconv.FormatUint(uint64(ids[0]), 10)
	lastProgress := a.client.driver.Now()
	for backoff := minScatterBackoff; ; backoff = min(2*backoff, maxScatterBackoff) {
		left, err := a.scatterOnce(ctx, op, ids, group)
		if err != nil || len(left) == 0 {
			return err
		}
		if backoff == minScatterBackoff && a.isSingleStore(ctx, op) {
			return nil // PD's default of three replicas is never reached, and no region could move
		}
		now := a.client.driver.Now()
		if len(left) < len(ids) {
			lastProgress = now
		}
		if ids = left; now >= a.capDeadline(lastProgress.Add(timeout)) {
			f := sm.Failure{Code: sm.FailRejected, Text: "the regions are split, but PD does not scatter " +
				strconv.Itoa(len(left)) + " of them: likely they are hot, have fewer replicas than max-replicas, or are " +
				"being moved"}
			return opError(ctx, op, Unknown, nil, &f)
		}
		if err := a.client.driver.Await(ctx, backoff); err != nil {
			return driverError(ctx, op, Unknown, err)
		}
	}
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
