package clientgo_test

import (
	"context"
	"net"
	"os/exec"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikv/pd/client/opt"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/app"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikv/client-go/v2/config"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

func TestClientsDoNotLinkTheSimulator(t *testing.T) {
	packages, err := exec.Command("go", "list", "-deps", "./txnkv", "./rawkv").Output()
	require.NoError(t, err)
	require.Contains(t, string(packages), "tikvx/adapters/grpc")
	require.NotContains(t, string(packages), "tikvx/adapters/sim")
}

// token is a credential that notes the services that it is sent to.
type token struct{ services sync.Map }

func (c *token) GetRequestMetadata(_ context.Context, uri ...string) (map[string]string, error) {
	c.services.Store(path.Base(uri[0]), true)
	return map[string]string{"authorization": "secret"}, nil
}

func (*token) RequireTransportSecurity() bool { return false }

func TestDialOptionsComeBeforeTheModules(t *testing.T) {
	cluster := must(serve.Start(must(sim.New(sim.Config{RawKeys: true})), serve.Config{}))
	defer cluster.Close()
	var forStores, forPD token
	c := must(rawkv.NewClientWithOpts(t.Context(), []string{cluster.PD()},
		rawkv.WithGRPCDialOptions(grpc.WithPerRPCCredentials(&forStores)),
		rawkv.WithGRPCDialOptions(grpc.WithDefaultCallOptions(grpc.MaxCallSendMsgSize(1))),
		rawkv.WithPDOptions(opt.WithGRPCDialOptions(grpc.WithPerRPCCredentials(&forPD)),
			opt.WithCustomTimeoutOption(24*time.Hour))))
	defer c.Close()
	require.NoError(t, c.Put(t.Context(), []byte("a"), []byte("1")))
	for service, want := range map[string][2]bool{"tikvpb.Tikv": {true, false}, "pdpb.PD": {false, true}} {
		var sent [2]bool
		_, sent[0] = forStores.services.Load(service)
		_, sent[1] = forPD.services.Load(service)
		require.Equal(t, want, sent, service)
	}

	_, err := tikvx.Open(t.Context(), []string{cluster.PD()}, app.WithDialOptions(app.DialOptions{PD: "text"}))
	require.ErrorIs(t, err, tikvx.ErrMisuse)
}

// PD is unavailable for the whole first attempt, as if the program had started before it.
func TestNewClientWaitsForPD(t *testing.T) {
	cluster := must(serve.Start(must(sim.New(sim.Config{RawKeys: true})), serve.Config{}))
	defer cluster.Close()
	open := func(opts ...opt.ClientOption) (*rawkv.Client, error) {
		var first atomic.Pointer[grpc.ClientConn]
		refuseFirst := grpc.WithChainUnaryInterceptor(func(
			ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
			callOpts ...grpc.CallOption,
		) error {
			first.CompareAndSwap(nil, conn)
			if first.Load() == conn {
				return status.Error(codes.Unavailable, "connection refused")
			}
			return invoke(ctx, method, req, reply, conn, callOpts...)
		})
		opts = append(opts, opt.WithGRPCDialOptions(refuseFirst))
		return rawkv.NewClient(t.Context(), []string{cluster.PD()}, config.Security{}, opts...)
	}
	require.ErrorContains(t, errOf(open(opt.WithMaxErrorRetry(1))), "refused")
	c, err := open()
	require.NoError(t, err)
	defer c.Close()
	require.NoError(t, c.Put(t.Context(), []byte("a"), []byte("1")))
}

// The settings are those of go-ycsb and JuiceFS, which tikvx's own options reject.
func TestConfigurationAndKeyspaces(t *testing.T) {
	world, err := sim.New(sim.Config{Keyspaces: []tikvx.Keyspace{{ID: 7, Name: "shop"}}})
	require.NoError(t, err)
	cluster, err := serve.Start(world, serve.Config{})
	require.NoError(t, err)
	defer cluster.Close()
	defer config.UpdateGlobal(func(c *config.Config) {
		c.TiKVClient.GrpcConnectionCount, c.Security = 128, config.NewSecurity("", "", "", []string{""})
	})()
	open := func(opts ...txnkv.ClientOpt) *txnkv.Client {
		c, err := txnkv.NewClient([]string{cluster.PD(), ""}, opts...)
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	v2, shop := txnkv.WithAPIVersion(kvrpcpb.APIVersion_V2), txnkv.WithKeyspace("shop")
	require.NoError(t, write(t, open(v2, shop), "a").Commit(t.Context()))
	for c, want := range map[*txnkv.Client]error{
		open(v2, shop): nil, open(v2): tikverr.ErrNotExist, open(shop): tikverr.ErrNotExist,
	} {
		_, err := get(t.Context(), write(t, c), "a")
		require.Equal(t, want, err)
	}

	defer config.UpdateGlobal(func(c *config.Config) { c.Security.ClusterSSLCA = "missing.pem" })()
	_, err = txnkv.NewClient([]string{cluster.PD()})
	require.ErrorContains(t, err, "missing.pem")
}

func TestEndpointsHaveTheFormsOfClientGo(t *testing.T) {
	cluster := must(serve.Start(must(sim.New(sim.Config{Stores: 1})), serve.Config{}))
	defer cluster.Close()
	pd := cluster.PD()
	_, port, err := net.SplitHostPort(pd)
	require.NoError(t, err)
	for _, endpoint := range []string{
		pd, ":" + port, "pd://" + pd, "tikv://" + pd, "http://" + pd + "/pd", pd + "/pd?a=b", "http://me:secret@" + pd,
		pd + "," + pd,
	} {
		c, err := txnkv.NewClient([]string{endpoint})
		require.NoError(t, err, endpoint)
		require.NoError(t, c.Close())
	}
	for endpoint, reason := range map[string]string{
		"https://" + pd: "no certificate authority", "HTTPS://:" + port + "/pd": "no certificate authority",
		"tikv://" + pd + "," + pd: "config.ParsePath",
	} {
		require.ErrorContains(t, errOf(txnkv.NewClient([]string{endpoint})), reason)
	}
}
