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
	// scatterRegions is the number of regions that PD is asked to scatter at a time.
	scatterRegions = 64
	// scatterPause is the time between two questions whether PD has moved a region. It grows up to scatterPauseMost.
	scatterPause     = 50 * time.Millisecond
	scatterPauseMost = time.Second
	// briefScatterTimeout is how long regions that PD refuses are offered again if the caller does not wait. It covers
	// the first heartbeat of a new region; a hot one is refused for minutes.
	briefScatterTimeout = 3 * time.Second
)

// scatter spreads regions over the stores, evenly among themselves.
func (a *Admin) scatter(ctx context.Context, op string, regions []Region, wait bool) error {
	ids := make([]ports.RegionID, len(regions))
	for i := range regions {
		ids[i] = regions[i].ID
	}
	timeout := briefScatterTimeout
	if wait {
		timeout = jobPatience
	}
	if err := a.beginScatter(ctx, op, ids, timeout); err != nil {
		return withUnknownOutcome(err)
	}
	for _, id := range ids {
		for pause := scatterPause; wait; pause = min(2*pause, scatterPauseMost) {
			reply, err := a.ask(ctx, op, ports.AdminRequest{Kind: ports.AdminScattering, Region: id})
			if err != nil {
				return withUnknownOutcome(err)
			}
			if !reply.Scattering {
				break
			}
			if err := a.client.driver.Await(ctx, pause); err != nil {
				return driverError(ctx, op, Unknown, err)
			}
		}
	}
	return nil
}

// beginScatter has PD begin to scatter regions. New ones are refused until their leaders have reported them, and others
// as long as they are hot, lack replicas, or have another operator. Each round asks for all that are left, so that a
// region that stays refused does not keep the others in place. It fails when PD has accepted none within timeout.
func (a *Admin) beginScatter(ctx context.Context, op string, ids []ports.RegionID, timeout time.Duration) error {
	group := "tikvx-" + strconv.FormatUint(uint64(ids[0]), 10)
	progress := a.client.driver.Now()
	for pause := scatterPause; ; pause = min(2*pause, scatterPauseMost) {
		left, err := a.scatterOnce(ctx, op, ids, group)
		if err != nil || len(left) == 0 {
			return err
		}
		if pause == scatterPause && a.singleStore(ctx, op) {
			return nil // PD's default of three replicas is never reached, and no region could move
		}
		now := a.client.driver.Now()
		if len(left) < len(ids) {
			progress = now
		}
		if ids = left; now >= a.within(progress.Add(timeout)) {
			f := sm.Failure{Code: sm.FailRejected, Text: "the regions are split, but PD does not scatter " +
				strconv.Itoa(len(left)) + " of them: likely they are hot, have fewer replicas than max-replicas, or are " +
				"being moved"}
			return opError(ctx, op, Unknown, nil, &f)
		}
		if err := a.client.driver.Await(ctx, pause); err != nil {
			return driverError(ctx, op, Unknown, err)
		}
	}
}

// singleStore reports whether PD says that the cluster has only one store for keys.
func (a *Admin) singleStore(ctx context.Context, op string) bool {
	stores, err := a.rowStores(ctx, op)
	return err == nil && len(stores) == 1
}

// scatterOnce asks PD once for each region, and returns those that it has refused.
func (a *Admin) scatterOnce(
	ctx context.Context, op string, ids []ports.RegionID, group string,
) (left []ports.RegionID, _ error) {
	for some := range slices.Chunk(ids, scatterRegions) {
		request := ports.AdminRequest{Kind: ports.AdminScatter, Regions: some, Group: group}
		switch reply, _, err := a.request(ctx, op, request); {
		case err != nil:
			return nil, err
		case reply.Refusal == ports.AdminAccepted:
			left = append(left, reply.Failed...)
		case reply.Refusal == ports.AdminRefusedNoRegion || reply.Refusal == ports.AdminRefusedOther:
			left = append(left, some...)
		default:
			return nil, refusalError(op, &request, reply.Refusal)
		}
	}
	return left, nil
}
