package pd_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

const clusterID = 4711

// fakePD is one PD member. Tests can make it unresponsive or make its requests fail.
type fakePD struct {
	pdpb.UnimplementedPDServer
	address string
	server  *grpc.Server

	mu      sync.Mutex
	changed sync.Cond
	silent  bool
	quit    bool
	// requestErr, if set, is returned for all requests except GetMembers and GetClusterInfo.
	requestErr error
	// upgraded is true if only the GC safe point is set, as after an upgrade from a PD without GC states.
	upgraded bool
	// barriers holds the timestamps of the GC barriers that were set. stateReads counts the GetGCState responses.
	barriers   []uint64
	stateReads int
	// gcError is returned in the header of GetGCState responses.
	gcError *pdpb.Error
	// batchScans is true if BatchScanRegions is implemented.
	batchScans bool
	regions    []ports.Region
	stores     []*metapb.Store
	physical   int64
	logical    int64
	// scans and batches count the requests for plain and for batch scans.
	scans, batches int
	// requests holds the timestamp count of each TSO request. extraCount is added to the count in each response.
	requests   []uint32
	extraCount int64
	// delay is the simulated network latency of TSO requests.
	delay time.Duration
	// member is the address of the only member in GetMembers responses. If allMembers is set, the responses list these
	// addresses instead, with leader as the leader.
	member, leader string
	allMembers     []string
	// silentMembers makes GetMembers block too while the PD is silent. slowStores makes GetAllStores block.
	silentMembers, slowStores bool
	// cluster is the PD's cluster id.
	cluster uint64
	// service holds the addresses of the TSO service, or nil if there is none.
	service []string
	// version is the PD's version.
	version string
	// safePoint is the txn safe point, or the GC safe point if gcStates is not set.
	safePoint uint64
	gcStates  bool
	// travel, if set before the first request, returns the delay of a TSO response. It delays no other response.
	travel func() time.Duration
}

// newFakePD starts a PD on the loopback interface.
func newFakePD(t testing.TB, options ...grpc.ServerOption) *fakePD {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	return startPD(t, listener, listener.Addr().String(), options...)
}

func startPD(t testing.TB, listener net.Listener, address string, options ...grpc.ServerOption) *fakePD {
	p := &fakePD{
		address: address, member: address, cluster: clusterID, batchScans: true, gcStates: true,
		physical: 1_700_000_000_000, regions: testRegions(), stores: []*metapb.Store{
			{Id: 1, Address: "store-1:20160", Labels: []*metapb.StoreLabel{{Key: "zone", Value: "a"}}},
			{Id: 2, Address: "store-2:20160", State: metapb.StoreState_Offline},
			{Id: 3, Address: "store-3:20160", State: metapb.StoreState_Tombstone, NodeState: metapb.NodeState_Removed},
		},
	}
	p.changed.L = &p.mu
	// PD accepts one ping every 5 s.
	pingPolicy := grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second})
	p.server = grpc.NewServer(append(options, pingPolicy)...)
	pdpb.RegisterPDServer(p.server, p)
	go p.server.Serve(listener)
	t.Cleanup(p.stop)
	return p
}

// testRegions returns three regions on two stores.
func testRegions() []ports.Region {
	region := func(id uint64, start, end string) ports.Region {
		return ports.Region{
			ID: ports.RegionID(id), Epoch: ports.Epoch{ConfVer: 2, Version: id},
			Range: ports.KeyRange{Start: []byte(start), End: []byte(end)},
			Peers: []ports.Peer{
				{ID: ports.PeerID(id + 1), Store: 1}, {ID: ports.PeerID(id + 2), Store: 2, Role: ports.RoleLearner},
			},
			Leader: ports.PeerID(id + 1),
		}
	}
	regions := []ports.Region{region(10, "", "g"), region(20, "g", "p"), region(30, "p", "")}
	regions[1].Down = []ports.PeerID{22}
	return regions
}

// buckets returns the buckets of testRegions. The second region has split since it reported its buckets. The third
// region has none.
func buckets() []*ports.Buckets {
	return []*ports.Buckets{
		{Version: 5<<32 | 1, Keys: [][]byte{nil, []byte("c"), []byte("e"), []byte("g")}},
		{Version: 6 << 32, Keys: [][]byte{[]byte("g"), []byte("x"), nil}},
		nil,
	}
}

// do calls a function under the PD's lock.
func (p *fakePD) do(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	p.changed.Broadcast()
}

func (p *fakePD) silence() { p.do(func() { p.silent = true }) }
func (p *fakePD) resume()  { p.do(func() { p.silent = false }) }

func (p *fakePD) stop() {
	p.do(func() { p.quit = true })
	p.server.Stop()
}

// admit blocks while the PD is silent, and returns the error that the request must fail with, if any. p.mu must be
// held.
func (p *fakePD) admit() error {
	for p.silent && !p.quit {
		p.changed.Wait()
	}
	if p.quit {
		return io.EOF
	}
	if p.cluster != clusterID {
		return status.Error(codes.FailedPrecondition, "mismatch cluster id")
	}
	return p.requestErr
}

func (p *fakePD) header() *pdpb.ResponseHeader { return &pdpb.ResponseHeader{ClusterId: p.cluster} }

func (p *fakePD) GetMembers(context.Context, *pdpb.GetMembersRequest) (*pdpb.GetMembersResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.silentMembers && p.silent && !p.quit {
		p.changed.Wait()
	}
	r := &pdpb.GetMembersResponse{Header: p.header()}
	addresses := p.allMembers
	if addresses == nil {
		addresses = []string{p.member}
	}
	for i, address := range addresses {
		m := &pdpb.Member{Name: "pd", MemberId: uint64(i + 1), ClientUrls: []string{"http://" + address}}
		m.BinaryVersion = p.version
		r.Members = append(r.Members, m)
		if p.allMembers == nil || address == p.leader {
			r.Leader, r.EtcdLeader = m, m
		}
	}
	return r, nil
}

func (p *fakePD) GetClusterInfo(context.Context, *pdpb.GetClusterInfoRequest) (*pdpb.GetClusterInfoResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	mode := pdpb.ServiceMode_PD_SVC_MODE
	if p.service != nil {
		mode = pdpb.ServiceMode_API_SVC_MODE
	}
	return &pdpb.GetClusterInfoResponse{
		Header: p.header(), ServiceModes: []pdpb.ServiceMode{mode}, TsoUrls: p.service,
	}, nil
}

func (p *fakePD) Tso(stream pdpb.PD_TsoServer) error {
	var sending sync.Mutex
	for {
		req, err := stream.Recv()
		if err != nil {
			return err
		}
		time.Sleep(p.networkDelay())
		answer, err := p.allocate(int64(req.Count))
		if err != nil {
			return err
		}
		if p.travel != nil {
			time.AfterFunc(p.travel(), func() {
				sending.Lock()
				defer sending.Unlock()
				_ = stream.Send(answer) // Recv returns the error too
			})
		} else if err := stream.Send(answer); err != nil {
			return err
		}
	}
}

func (p *fakePD) networkDelay() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.delay
}

// batchSizes returns the timestamp count of each TSO request.
func (p *fakePD) batchSizes() []uint32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.requests)
}

func (p *fakePD) allocate(count int64) (*pdpb.TsoResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.admit(); err != nil {
		return nil, err
	}
	p.requests = append(p.requests, uint32(count))
	count += p.extraCount
	if p.logical+count >= 1<<ports.LogicalBits {
		p.physical, p.logical = p.physical+1, 0
	}
	p.logical += count
	return &pdpb.TsoResponse{
		Header: p.header(), Count: uint32(count),
		Timestamp: &pdpb.Timestamp{Physical: p.physical, Logical: p.logical},
	}, nil
}

func (p *fakePD) regionResponse(i int, withBuckets bool) *pdpb.GetRegionResponse {
	r := &p.regions[i]
	answer := &pdpb.GetRegionResponse{Header: p.header(), Region: wire.RegionMeta(r)}
	for _, peer := range r.Peers {
		if peer.ID == r.Leader {
			answer.Leader = wire.PeerMeta(peer)
		}
		if slices.Contains(r.Down, peer.ID) {
			answer.DownPeers = append(answer.DownPeers, &pdpb.PeerStats{Peer: wire.PeerMeta(peer)})
		}
	}
	if b := buckets()[i]; b != nil && withBuckets {
		answer.Buckets = &metapb.Buckets{RegionId: uint64(r.ID), Version: b.Version, Keys: b.Keys}
	}
	return answer
}

func (p *fakePD) find(
	buckets bool, want func(i int, r *ports.Region) bool,
) (*pdpb.GetRegionResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.admit(); err != nil {
		return nil, err
	}
	for i := range p.regions {
		if want(i, &p.regions[i]) {
			return p.regionResponse(i, buckets), nil
		}
	}
	return &pdpb.GetRegionResponse{Header: p.header()}, nil
}

func (p *fakePD) GetRegion(_ context.Context, req *pdpb.GetRegionRequest) (*pdpb.GetRegionResponse, error) {
	return p.find(req.NeedBuckets, func(_ int, r *ports.Region) bool { return r.Range.Contains(req.RegionKey) })
}

// GetPrevRegion returns the region before the one that contains the key, as PD does.
func (p *fakePD) GetPrevRegion(_ context.Context, req *pdpb.GetRegionRequest) (*pdpb.GetRegionResponse, error) {
	return p.find(req.NeedBuckets, func(i int, _ *ports.Region) bool {
		return i+1 < len(p.regions) && p.regions[i+1].Range.Contains(req.RegionKey)
	})
}

func (p *fakePD) overlapping(start, end []byte, limit int, buckets bool) []*pdpb.Region {
	var list []*pdpb.Region
	for i := range p.regions {
		r := &p.regions[i]
		before := len(end) > 0 && bytes.Compare(r.Range.Start, end) >= 0
		behind := len(r.Range.End) > 0 && bytes.Compare(r.Range.End, start) <= 0
		if before || behind || limit > 0 && len(list) == limit {
			continue
		}
		a := p.regionResponse(i, buckets)
		list = append(list, &pdpb.Region{
			Region: a.Region, Leader: a.Leader, DownPeers: a.DownPeers, Buckets: a.Buckets,
		})
	}
	return list
}

func (p *fakePD) ScanRegions(_ context.Context, req *pdpb.ScanRegionsRequest) (*pdpb.ScanRegionsResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.admit(); err != nil {
		return nil, err
	}
	p.scans++
	return &pdpb.ScanRegionsResponse{
		Header: p.header(), Regions: p.overlapping(req.StartKey, req.EndKey, int(req.Limit), false),
	}, nil
}

func (p *fakePD) BatchScanRegions(
	_ context.Context, req *pdpb.BatchScanRegionsRequest,
) (*pdpb.BatchScanRegionsResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.batches++
	if !p.batchScans {
		return nil, status.Error(codes.Unimplemented, "unknown method BatchScanRegions")
	}
	if err := p.admit(); err != nil {
		return nil, err
	}
	var found []*pdpb.Region
	for _, r := range req.Ranges {
		found = append(found, p.overlapping(r.StartKey, r.EndKey, int(req.Limit), req.NeedBuckets)...)
	}
	found = slices.CompactFunc(found, func(a, b *pdpb.Region) bool { return a.Region.Id == b.Region.Id })
	return &pdpb.BatchScanRegionsResponse{Header: p.header(), Regions: found}, nil
}

func (p *fakePD) GetStore(_ context.Context, req *pdpb.GetStoreRequest) (*pdpb.GetStoreResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.admit(); err != nil {
		return nil, err
	}
	for _, s := range p.stores {
		if s.Id == req.StoreId {
			return &pdpb.GetStoreResponse{Header: p.header(), Store: s}, nil
		}
	}
	header := p.header()
	header.Error = &pdpb.Error{
		Type: pdpb.ErrorType_UNKNOWN, Message: fmt.Sprintf("invalid store ID %d, not found", req.StoreId),
	}
	return &pdpb.GetStoreResponse{Header: header}, nil
}

func (p *fakePD) GetAllStores(
	_ context.Context, req *pdpb.GetAllStoresRequest,
) (*pdpb.GetAllStoresResponse, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.admit(); err != nil {
		return nil, err
	}
	for p.slowStores && !p.quit {
		p.changed.Wait()
	}
	answer := &pdpb.GetAllStoresResponse{Header: p.header()}
	for _, s := range p.stores {
		if s.State != metapb.StoreState_Tombstone || !req.ExcludeTombstoneStores {
			answer.Stores = append(answer.Stores, s)
		}
	}
	return answer, nil
}
