// Package testutils puts tikvx's simulated cluster behind the mock store of client-go's API. The cluster runs in this
// process, in real time and without faults. For faults, call [Simulate] in a test of package simtest.
package testutils

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"

	"github.com/tikv/client-go/v2/internal/connect"
)

// MockCluster is a simulated cluster, which a Bootstrap function creates. It has a goroutine only while a store is open
// on it, and keeps its data in between.
type MockCluster struct {
	mu sync.Mutex
	// wall is nil before the bootstrap, and is paused while open is empty.
	wall *sim.Wall
	// err is the reason why no client can be opened, or nil.
	err error
	// open is set together with wall. It is a pointer because MockCluster must stay comparable. opened counts all clients
	// so far.
	open      *openClients
	opened    int
	safePoint uint64
}

// openClients maps the process of each open client to that client.
type openClients map[*sim.WallClient]*tikvx.Client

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
	if c.err != nil {
		return nil, c.err
	}
	c.opened++
	wall, open := c.wall, *c.open
	wall.Resume()
	process := wall.Client(fmt.Sprint("client", c.opened))
	release := func() {
		process.Close()
		delete(open, process)
		if len(open) == 0 {
			wall.Pause()
		}
	}
	db, err := app.New(app.Ports{
		Network: process, Oracle: process, Placement: process, Timers: process,
		Close: func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			release()
		},
	}, app.FastCommits(), connect.Limits())
	if err != nil {
		release()
		return nil, err
	}
	open[process] = db
	// A closed store begins transactions at its last timestamp, so it needs one. Later calls report any error.
	_, _ = db.Timestamp(context.Background())
	return db, nil
}

// UpdateGCSafePoint raises the cluster's GC safe point, and returns it. As in client-go's mock store, the safe point is
// only recorded: no version is dropped, and older snapshots stay readable.
func (m *MockClient) UpdateGCSafePoint(_ context.Context, safePoint uint64) (uint64, error) {
	c := m.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return 0, c.err
	}
	c.safePoint = max(c.safePoint, safePoint)
	return c.safePoint, nil
}

// Close closes the stores that are still open on the cluster, and drops its data. It waits for no call and no lock.
func (m *MockClient) Close() error {
	c := m.cluster
	c.mu.Lock()
	var clients []*tikvx.Client
	if c.open != nil {
		clients = slices.Collect(maps.Values(*c.open))
	}
	c.wall, c.open, c.err = nil, nil, errors.New("the mock cluster is closed")
	c.mu.Unlock()
	cancelled, cancel := context.WithCancel(context.Background())
	cancel()
	for _, db := range clients {
		_ = db.Close(cancelled) // each abandoned call reports its own outcome
	}
	return nil
}

// start creates the cluster, and returns its regions. If that fails, it returns one placeholder region, and
// [MockClient.Open] reports the error.
func (c *MockCluster) start(stores int, splits [][]byte) (regions []ports.Region) {
	c.mu.Lock()
	defer c.mu.Unlock()
	splits = slices.CompactFunc(slices.SortedFunc(slices.Values(splits), bytes.Compare), bytes.Equal)
	// The chooser picks the shortest delays, since they pass in real time.
	world, err := sim.New(sim.Config{Stores: stores, Splits: splits, Epoch: time.Now().UnixMilli(), Chooser: sim.Boring{}})
	c.err = err
	if err != nil {
		return []ports.Region{{Peers: make([]ports.Peer, 1)}}
	}
	regions = world.Regions()
	c.wall, c.open = sim.NewWall(world), &openClients{}
	c.wall.Pause()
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
