package clientgo_test

import (
	"fmt"
	"os/exec"
	"sync"
	"testing"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"

	"github.com/tikv/client-go/v2/config"
	tikverr "github.com/tikv/client-go/v2/error"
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
