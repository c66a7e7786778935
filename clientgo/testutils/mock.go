// Package testutils puts tikvx's simulated cluster behind the mock store of client-go's API. The cluster runs in this
// process, in real time and without faults. For faults, pass the client of package simtest to txnkv.Wrap.
package testutils

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"

	"github.com/tikv/client-go/v2/internal/connect"
)

// MockCluster is a simulated cluster, which a Bootstrap function starts.
type MockCluster struct {
	mu   sync.Mutex
	wall *sim.Wall
	// err is the reason why wall is nil.
	err     error
	clients int
}

// MockClient opens clients of a [MockCluster] for tikv.NewTestTiKVStore.
type MockClient struct{ cluster *MockCluster }

// NewMockTiKV returns a cluster, and its clients for stores and for PD. The data stays in memory, so path must be
// empty. The cluster runs no coprocessor, so coprocessor must be nil.
func NewMockTiKV(
	path string, coprocessor *struct{},
) (client *MockClient, cluster *MockCluster, pdClient *MockClient, err error) {
	if path != "" || coprocessor != nil {
		return nil, nil, nil, errors.New("NewMockTiKV takes no path and no coprocessor: the simulated cluster is in memory")
	}
	cluster = &MockCluster{err: errors.New("the mock cluster is not bootstrapped")}
	return &MockClient{cluster}, cluster, &MockClient{cluster}, nil
}

// Open returns a new client of the cluster.
func (m *MockClient) Open() (*tikvx.Client, error) {
	c := m.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.wall == nil {
		return nil, c.err
	}
	c.clients++
	return embed.Client(c.wall, fmt.Sprint("client", c.clients), app.FastCommits(), connect.Limits())
}

// Close stops the cluster. Close each tikv.KVStore that uses the cluster first.
func (m *MockClient) Close() error {
	c := m.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.wall != nil {
		c.wall.Close()
	}
	c.wall, c.err = nil, errors.New("the mock cluster is closed")
	return nil
}

// start starts the cluster, and returns its regions. If that fails, it returns one placeholder region, and
// [MockClient.Open] reports the error.
func (c *MockCluster) start(stores int, splits [][]byte) (regions []ports.Region) {
	c.mu.Lock()
	defer c.mu.Unlock()
	splits = slices.CompactFunc(slices.SortedFunc(slices.Values(splits), bytes.Compare), bytes.Equal)
	world, err := sim.New(sim.Config{Stores: stores, Splits: splits, Epoch: time.Now().UnixMilli()})
	c.err = err
	if err != nil {
		return []ports.Region{{Peers: make([]ports.Peer, 1)}}
	}
	regions = world.Regions()
	c.wall = sim.NewWall(world)
	return regions
}

// BootstrapWithSingleStore starts a cluster with one store and one region.
func BootstrapWithSingleStore(c *MockCluster) (storeID, peerID, regionID uint64) {
	storeID, regionIDs, peerIDs := BootstrapWithMultiRegions(c)
	return storeID, peerIDs[0], regionIDs[0]
}

// BootstrapWithMultiRegions starts a cluster with one store, whose regions are split at these keys.
func BootstrapWithMultiRegions(c *MockCluster, splitKeys ...[]byte) (storeID uint64, regionIDs, peerIDs []uint64) {
	for _, r := range c.start(1, splitKeys) {
		storeID = uint64(r.Peers[0].Store)
		regionIDs, peerIDs = append(regionIDs, uint64(r.ID)), append(peerIDs, uint64(r.Peers[0].ID))
	}
	return storeID, regionIDs, peerIDs
}
