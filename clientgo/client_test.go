package clientgo_test

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path"
	"sync"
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

	"github.com/tikv/client-go/v2/config"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/testutils"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
)

func TestClientsDoNotLinkTheSimulator(t *testing.T) {
	packages, err := exec.Command("go", "list", "-deps", "./txnkv", "./rawkv").Output()
	require.NoError(t, err)
	require.Contains(t, string(packages), "tikvx/adapters/grpc")
	require.NotContains(t, string(packages), "tikvx/adapters/sim")
}

func TestMockStoreServesConcurrentCallsOfOneTransaction(t *testing.T) {
	client, cluster, pdClient, err := testutils.NewMockTiKV("", nil)
	require.NoError(t, err)
	_, err = tikv.NewTestTiKVStore(client, pdClient, nil, nil, 0)
	require.ErrorContains(t, err, "not bootstrapped")
	_, regions, _ := testutils.BootstrapWithMultiRegions(cluster, []byte("2"), []byte("1"))
	require.Len(t, regions, 3)
	defer client.Close()
	store, err := tikv.NewTestTiKVStore(client, pdClient, nil, nil, 0)
	require.NoError(t, err)
	defer store.Close()
	txn := write(t, &txnkv.Client{KVStore: store})
	errs := make([]error, 4)
	var callers sync.WaitGroup
	for i := range errs {
		callers.Go(func() {
			if errs[i] = txn.Set(fmt.Append(nil, i), []byte("v")); errs[i] == nil {
				_, errs[i] = txn.Iter(nil, nil)
			}
		})
	}
	callers.Wait()
	require.Equal(t, make([]error, 4), errs)
	require.NoError(t, txn.Commit(t.Context()))
	value, err := get(t.Context(), store.GetSnapshot(txn.CommitTS()), "3")
	require.NoError(t, err)
	require.Equal(t, "v", value)
}

func openMock(t *testing.T, splits ...[]byte) *tikv.KVStore {
	client, cluster, pdClient, err := testutils.NewMockTiKV("", nil)
	require.NoError(t, err)
	testutils.BootstrapWithMultiRegions(cluster, splits...)
	store := must(tikv.NewTestTiKVStore(client, pdClient, nil, nil, 0))
	t.Cleanup(func() { require.NoError(t, errors.Join(store.Close(), client.Close())) })
	return store
}

func TestClosedMockStoreBeginsTransactionsThatFail(t *testing.T) {
	store := openMock(t)
	require.NoError(t, store.Close())
	txn, err := store.Begin()
	require.NoError(t, err)
	require.ErrorIs(t, errOf(get(t.Context(), txn, "a")), tikvx.ErrClosed)
	require.ErrorIs(t, txn.Set([]byte("a"), []byte("a")), tikvx.ErrClosed)
	require.ErrorIs(t, txn.Commit(t.Context()), tikvx.ErrClosed)
}

func TestScanRegionsReturnsUserKeys(t *testing.T) {
	pd := openMock(t, []byte("c"), []byte("f"), []byte("k")).GetPDClient()
	bounds := func(start, end string, limit int) (found []string) {
		for _, r := range must(pd.ScanRegions(t.Context(), []byte(start), []byte(end), limit)) {
			require.Contains(t, r.Meta.Peers, r.Leader)
			found = append(found, fmt.Sprintf("%s-%s", r.Meta.StartKey, r.Meta.EndKey))
		}
		return found
	}
	require.Equal(t, []string{"-c", "c-f", "f-k", "k-"}, bounds("", "", -1))
	require.Equal(t, []string{"c-f", "f-k"}, bounds("d", "k", 0))
	require.Equal(t, []string{"c-f"}, bounds("c", "", 1))
	require.Empty(t, bounds("k", "c", 0))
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
