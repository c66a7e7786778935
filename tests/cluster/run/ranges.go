package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/pingcap/tipb/go-tipb"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/tests/cluster/rig"
	"github.com/tikvx/tikvx/tests/support/ranges/calls"
)

// rangeCallTimeout limits one call with its checks. The first DestroyRange includes a GC round.
const rangeCallTimeout = 8 * time.Minute

// passExtremeRanges passes the extreme ranges to every call that takes a range. The calls destroy data, so each kind of
// keys gets its own cluster with API version 1, and a third cluster has a keyspace for both.
func passExtremeRanges(ctx context.Context, t *test, sum *result) error {
	logf("extreme ranges")
	var waits []func() error
	for _, c := range []struct {
		name     string
		keyspace bool
		raw      []bool
	}{
		{"ranges-txn", false, []bool{false}}, {"ranges-raw", false, []bool{true}}, {"ranges-v2", true, []bool{false, true}},
	} {
		waits = append(waits, sum.runConcurrently(func(own *result) error {
			settings := rig.Settings{"cdc.min-ts-interval": "200ms"}
			if c.keyspace {
				settings["storage.api-version"], settings["storage.enable-ttl"] = 2, true
			}
			cluster, err := t.start(ctx, c.name, rig.Config{Stores: 1, TiKV: settings})
			if err != nil {
				return err
			}
			defer cluster.Close()
			for _, raw := range c.raw {
				if err := t.runRangeCalls(ctx, realTarget(cluster.Endpoint, raw, c.keyspace), own); err != nil {
					return fmt.Errorf("%s: %w", c.name, err)
				}
			}
			return nil
		}))
	}
	var err error
	for _, wait := range waits {
		err = errors.Join(err, wait())
	}
	return err
}

// realTarget returns a target on real stores. Its plan is a tipb.ChecksumRequest with only the field scan_on.
func realTarget(pd string, raw, keyspace bool) *calls.Target {
	var opts []tikvx.ClientOption
	if keyspace {
		opts = append(opts, tikvx.WithKeyspace("DEFAULT"))
	}
	return &calls.Target{
		Raw: raw, Keyspace: keyspace, WithTimeout: context.WithTimeout,
		Open: func(ctx context.Context, more ...tikvx.ClientOption) (*tikvx.Client, error) {
			return tikvx.Open(ctx, []string{pd}, slices.Concat(opts, more)...)
		},
		Plan: query.Plan{Kind: query.PlanChecksum, Data: []byte{1 << 3, byte(tipb.ChecksumScanOn_Table)}},
		Rows: func(data []byte) (int, error) {
			var response tipb.ChecksumResponse
			err := response.Unmarshal(data)
			return int(response.TotalKvs), err
		},
	}
}

// runRangeCalls runs each call on each extreme range, or in a quick run on every fourth.
func (t *test) runRangeCalls(ctx context.Context, target *calls.Target, sum *result) (err error) {
	if target.Dir, err = os.MkdirTemp(t.dir, "backups"); err != nil {
		return err
	}
	defer target.Close(ctx) //nolint:errcheck // the checks are over
	space, err := target.Prepare(ctx)
	if err != nil {
		return err
	}
	for i, c := range target.Calls() {
		logf("  ranges: %s (raw %v, keyspace %v)", c, target.Raw, target.Keyspace)
		for j, r := range space.Extremes() {
			if t.quick && j > 0 && (i+j)%4 != 0 {
				continue
			}
			bounded, cancel := context.WithTimeout(ctx, rangeCallTimeout)
			err := target.Run(bounded, c, r)
			cancel()
			if err != nil { // the data may be wrong now, so later results would say nothing
				sum.violations = append(sum.violations, err.Error())
				return ctx.Err()
			}
		}
	}
	return nil
}
