// Package connect opens and closes a tikvx client as client-go's API does.
package connect

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/app"

	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/internal/convert"
)

// The bounds that tikvx sets for its options. client-go accepts values beyond them, so Open clamps such values.
const (
	maxConnections       = 64
	minKeepaliveInterval = 10 * time.Second
	minKeepaliveTimeout  = 50 * time.Millisecond
	minPDTimeout         = 10 * time.Millisecond
	maxPDTimeout         = time.Hour
)

// Settings are the settings of one client. All others come from the process-wide configuration.
type Settings struct {
	API kvrpcpb.APIVersion
	// Keyspace applies only with API v2, where the empty name is the default keyspace.
	Keyspace string
	Security config.Security
	PD       tikvx.PDOptions
	Dial     app.DialOptions
	// StartupWait is how long Open retries while PD is unavailable; 0 is client-go's default.
	StartupWait time.Duration
}

// Limits returns the option that lifts tikvx's size limits on entries, raw values and transactions. client-go has no
// such limits by default.
func Limits() tikvx.ClientOption {
	return tikvx.WithLimits(tikvx.Limits{Entry: math.MaxInt32, Value: math.MaxInt32, Txn: math.MaxInt})
}

// Open connects to the cluster with these PD endpoints, or to the cluster of [Simulate].
func Open(ctx context.Context, endpoints []string, s Settings) (*tikvx.Client, error) {
	opts, err := environmentOptions()
	if err != nil {
		return nil, err
	}
	opts = append(opts, Limits())
	switch s.API {
	case kvrpcpb.APIVersion_V1, kvrpcpb.APIVersion_V1TTL:
	case kvrpcpb.APIVersion_V2:
		opts = append(opts, tikvx.WithKeyspace(cmp.Or(s.Keyspace, "DEFAULT")))
	default:
		return nil, fmt.Errorf("unknown api version: %d", s.API)
	}
	if db, simulated, err := openSimulated(ctx, opts); simulated {
		return db, err
	}
	endpoints, err = endpointsOf(endpoints)
	if err != nil {
		return nil, err
	}
	opts = append(opts, s.connectionOptions()...)
	db, err := awaitPD(ctx, s.StartupWait, func() (*tikvx.Client, error) { return tikvx.Open(ctx, endpoints, opts...) })
	return db, convert.Error(ctx, err)
}

// connectionOptions returns the options for the connections to a real cluster.
func (s Settings) connectionOptions() []tikvx.ClientOption {
	global := config.GetGlobalConfig()
	stores := &global.TiKVClient
	if s.PD.Timeout != 0 {
		s.PD.Timeout = min(max(s.PD.Timeout, minPDTimeout), maxPDTimeout)
	}
	opts := []tikvx.ClientOption{
		tikvx.WithPD(s.PD), app.WithDialOptions(s.Dial),
		tikvx.WithConnections(int(min(stores.GrpcConnectionCount, maxConnections))),
		tikvx.WithKeepalive(max(time.Duration(stores.GrpcKeepAliveTime)*time.Second, minKeepaliveInterval),
			max(time.Duration(float64(stores.GrpcKeepAliveTimeout)*float64(time.Second)), minKeepaliveTimeout)),
	}
	if files := (tikvx.TLS{CA: s.Security.ClusterSSLCA}); files.CA != "" {
		if s.Security.ClusterSSLCert != "" && s.Security.ClusterSSLKey != "" {
			files.Cert, files.Key = s.Security.ClusterSSLCert, s.Security.ClusterSSLKey
		}
		opts = append(opts, tikvx.WithTLS(files))
	}
	if stores.GrpcCompressionType == "gzip" {
		opts = append(opts, tikvx.WithCompression())
	}
	if global.EnableForwarding {
		opts = append(opts, tikvx.WithForwarding())
	}
	return opts
}

// OpenTxn connects a transactional client, which takes TLS and PD's settings from the process-wide configuration.
func OpenTxn(endpoints []string, api kvrpcpb.APIVersion, keyspace string) (*tikvx.Client, error) {
	global := config.GetGlobalConfig()
	return Open(context.Background(), endpoints, Settings{
		API: api, Keyspace: keyspace, Security: global.Security, PD: tikvx.PDOptions{
			Timeout: convert.Seconds(uint64(global.PDClient.PDServerTimeout)), Forwarding: global.EnableForwarding,
		},
	})
}
