package main

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/coprocessor"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/txnkv"
	"golang.org/x/sync/errgroup"

	"github.com/tikvx/tikvx/tests/support/workload/measure"
)

// maxBackoff is the time in milliseconds that client-go may spend in the backoff of one request.
const maxBackoff = 20_000

// coprocessOperation returns an operation that sends a plan to each region of the table. client-go has no call for
// this. The loop fails at a split or a lock, and does not check the safe point.
func coprocessOperation(client *txnkv.Client, ts uint64, plan []byte) measure.Operation {
	start, end := measure.RowKey(0), measure.RowKey(measure.TableRegions*measure.RegionRows)
	send := func(bo *tikv.Backoffer, region *tikv.KeyLocation) error {
		r := &coprocessor.KeyRange{Start: start, End: end}
		if bytes.Compare(region.StartKey, start) > 0 {
			r.Start = region.StartKey
		}
		if len(region.EndKey) > 0 && bytes.Compare(region.EndKey, end) < 0 {
			r.End = region.EndKey
		}
		response, err := client.SendReq(bo, tikvrpc.NewRequest(tikvrpc.CmdCop, &coprocessor.Request{
			Tp: measure.PlanKind, Data: plan, StartTs: ts, Ranges: []*coprocessor.KeyRange{r},
		}), region.Region, time.Minute)
		if err != nil {
			return err
		}
		result := response.Resp.(*coprocessor.Response)
		if result.RegionError != nil || result.Locked != nil || result.OtherError != "" {
			return fmt.Errorf("region %d: %v", region.Region.GetID(), result)
		}
		return measure.CheckResult(result.Data)
	}
	return func(ctx context.Context, _ *rand.Rand, _ int) error {
		regions, err := client.GetRegionCache().LocateKeyRange(tikv.NewBackoffer(ctx, maxBackoff), start, end)
		if err != nil {
			return err
		}
		var workers errgroup.Group
		var taken atomic.Int64
		for range measure.Tasks {
			workers.Go(func() (err error) {
				bo := tikv.NewBackoffer(ctx, maxBackoff)
				for i := taken.Add(1); err == nil && int(i) <= len(regions); i = taken.Add(1) {
					err = send(bo, regions[i-1])
				}
				return err
			})
		}
		if err := workers.Wait(); err != nil {
			return err
		}
		return measure.CheckRegions(len(regions))
	}
}
