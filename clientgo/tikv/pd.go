package tikv

import (
	"context"
	"fmt"
	"time"

	"github.com/tikv/pd/client/opt"
	"github.com/tikvx/tikvx"

	"github.com/tikv/client-go/v2/internal/connect"
	"github.com/tikv/client-go/v2/internal/convert"
	"github.com/tikv/client-go/v2/oracle"
)

// GetOracle returns the source of timestamps.
func (s *KVStore) GetOracle() oracle.Oracle { return pdOracle{s.client} }

type pdOracle struct{ client *connect.Client }

func (o pdOracle) GetTimestamp(ctx context.Context, _ *oracle.Option) (uint64, error) {
	return o.client.Timestamp(ctx)
}

// lowResolutionAge is the age beyond which the client's newest timestamp may need a refresh.
const lowResolutionAge = 3 * time.Second

func (o pdOracle) GetLowResolutionTimestamp(ctx context.Context, option *oracle.Option) (uint64, error) {
	health := o.client.DB.Health()
	switch {
	case health.Timestamp == 0:
		return o.GetTimestamp(ctx, option)
	case health.Age <= lowResolutionAge:
		return uint64(health.Timestamp), nil
	}
	// TimestampBefore refreshes an overdue timestamp, as after a freeze of the process. The cached timestamp is
	// returned even if PD is down, ctx is done or the store is closed.
	ctx, release := o.client.UntilClose(ctx)
	defer release()
	_, _ = o.client.DB.TimestampBefore(ctx, 0)
	return uint64(o.client.DB.Health().Timestamp), nil
}

func (o pdOracle) GetStaleTimestamp(ctx context.Context, _ string, seconds uint64) (uint64, error) {
	if seconds == 0 {
		return o.GetTimestamp(ctx, nil)
	}
	ctx, release := o.client.UntilClose(ctx)
	defer release()
	ts, err := o.client.DB.TimestampBefore(ctx, convert.Seconds(seconds))
	return uint64(ts), convert.Error(ctx, err)
}

// PDClient offers the methods of PD's client that programs commonly call after GetPDClient. It does not implement that
// client's whole interface: use [tikvx.Admin] for stores and safe points.
type PDClient struct {
	client *connect.Client
	// admin decodes region bounds as raw or as transactional keys, depending on the client.
	admin *tikvx.Admin
}

// GetPDClient returns the store's connection to PD.
func (s *KVStore) GetPDClient() *PDClient { return &PDClient{s.client, s.client.DB.Admin()} }

// NewRawPDClient is for package rawkv. Programs call rawkv.Client.GetPDClient instead.
func NewRawPDClient(c *connect.Client) *PDClient { return &PDClient{c, c.DB.Admin().Raw()} }

// GetClusterID returns the cluster's ID.
func (p *PDClient) GetClusterID(context.Context) uint64 { return p.admin.ClusterID() }

// GetTS returns the two parts of the current timestamp.
func (p *PDClient) GetTS(ctx context.Context) (physical, logical int64, err error) {
	ts, err := p.client.Timestamp(ctx)
	return oracle.ExtractPhysical(ts), oracle.ExtractLogical(ts), err
}

// UpdateOption only checks that value has the option's type. The option has no effect: these options only tune the
// transport to PD. To set them, open a client with [tikvx.WithPD] and pass it to [Wrap].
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
