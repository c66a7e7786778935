package tikv

import (
	"context"
	"fmt"
	"time"

	"github.com/tikv/pd/client/opt"
	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/internal/convert"
	"github.com/tikv/client-go/v2/oracle"
)

// GetOracle returns the source of timestamps.
func (s *KVStore) GetOracle() oracle.Oracle { return pdOracle{s.db} }

type pdOracle struct{ db *tikvx.Client }

func (o pdOracle) GetTimestamp(ctx context.Context, _ *oracle.Option) (uint64, error) {
	ts, err := o.db.Timestamp(ctx)
	return uint64(ts), convert.Error(ctx, err)
}

func (o pdOracle) GetLowResolutionTimestamp(ctx context.Context, option *oracle.Option) (uint64, error) {
	if ts := o.db.Health().Timestamp; ts != 0 {
		return uint64(ts), nil
	}
	return o.GetTimestamp(ctx, option)
}

func (o pdOracle) GetStaleTimestamp(ctx context.Context, _ string, seconds uint64) (uint64, error) {
	if seconds == 0 {
		return o.GetTimestamp(ctx, nil)
	}
	ts, err := o.db.TimestampBefore(ctx, convert.Seconds(seconds))
	return uint64(ts), convert.Error(ctx, err)
}

// PDClient has those methods of PD's client that programs call on a store's. It does not implement that client's
// interface: use [tikvx.Admin] for regions, stores and safe points.
type PDClient struct{ db *tikvx.Client }

// GetPDClient returns the store's connection to PD.
func (s *KVStore) GetPDClient() *PDClient { return &PDClient{s.db} }

// GetClusterID returns the cluster's ID.
func (p *PDClient) GetClusterID(context.Context) uint64 { return p.db.Admin().ClusterID() }

// GetTS returns the two parts of the current timestamp.
func (p *PDClient) GetTS(ctx context.Context) (physical, logical int64, err error) {
	ts, err := pdOracle(*p).GetTimestamp(ctx, nil)
	return oracle.ExtractPhysical(ts), oracle.ExtractLogical(ts), err
}

// UpdateOption checks the type of an option's value, and ignores it: these options only tune the transport to PD. A
// client from [Wrap] has those of [tikvx.WithPD].
func (p *PDClient) UpdateOption(option opt.DynamicOption, value any) error {
	var ok bool
	switch option {
	case opt.MaxTSOBatchWaitInterval:
		_, ok = value.(time.Duration)
	case opt.TSOClientRPCConcurrency:
		_, ok = value.(int)
	case opt.EnableTSOFollowerProxy, opt.EnableFollowerHandle, opt.EnableRouterClient:
		_, ok = value.(bool)
	}
	if !ok {
		return fmt.Errorf("PD's option %d does not take a %T", option, value)
	}
	return nil
}
