package serve_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/internal/dial/dialtest"
)

// emptyPD is PD as it is before the first store has started: it allocates timestamps, and has neither stores nor
// regions (pd: server/grpc_service.go).
type emptyPD struct {
	pdpb.UnimplementedPDServer
	address string
}

// openEmptyCluster connects a client to an emptyPD over an in-memory network, so that the test can use virtual time.
// wrap returns the server, which can override methods of the emptyPD.
func openEmptyCluster(t *testing.T, wrap func(*emptyPD) pdpb.PDServer) *tikvx.Client {
	var memory dialtest.Network
	l := memory.Listen()
	server := grpc.NewServer(grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second}))
	pdpb.RegisterPDServer(server, wrap(&emptyPD{address: l.Addr().String()}))
	done := make(chan error)
	go func() { done <- server.Serve(l) }()
	t.Cleanup(func() {
		server.Stop()
		require.NoError(t, <-done)
	})
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return memory.DialContext(ctx, "tcp", address)
	}
	db, err := tikvx.Open(t.Context(), []string{l.Addr().String()}, tikvx.WithDialer(dial))
	require.NoError(t, err)
	t.Cleanup(func() { db.Close(context.Background()) })
	return db
}

func (p *emptyPD) GetMembers(context.Context, *pdpb.GetMembersRequest) (*pdpb.GetMembersResponse, error) {
	m := &pdpb.Member{Name: "pd", MemberId: 1, ClientUrls: []string{"http://" + p.address}}
	return &pdpb.GetMembersResponse{
		Header: &pdpb.ResponseHeader{ClusterId: 7}, Members: []*pdpb.Member{m}, Leader: m, EtcdLeader: m,
	}, nil
}

func (p *emptyPD) GetClusterInfo(context.Context, *pdpb.GetClusterInfoRequest) (*pdpb.GetClusterInfoResponse, error) {
	return &pdpb.GetClusterInfoResponse{
		Header: &pdpb.ResponseHeader{ClusterId: 7}, ServiceModes: []pdpb.ServiceMode{pdpb.ServiceMode_PD_SVC_MODE},
	}, nil
}

func (p *emptyPD) Tso(stream pdpb.PD_TsoServer) error {
	for physical := time.Now().UnixMilli(); ; physical++ {
		req, err := stream.Recv()
		if err != nil {
			return err
		}
		err = stream.Send(&pdpb.TsoResponse{
			Header: &pdpb.ResponseHeader{ClusterId: 7}, Count: req.Count,
			Timestamp: &pdpb.Timestamp{Physical: physical, Logical: int64(req.Count)},
		})
		if err != nil {
			return err
		}
	}
}

func notBootstrappedHeader() *pdpb.ResponseHeader {
	return &pdpb.ResponseHeader{
		ClusterId: 7, Error: &pdpb.Error{Type: pdpb.ErrorType_NOT_BOOTSTRAPPED, Message: "cluster is not bootstrapped"},
	}
}

func (*emptyPD) GetRegion(context.Context, *pdpb.GetRegionRequest) (*pdpb.GetRegionResponse, error) {
	return &pdpb.GetRegionResponse{Header: notBootstrappedHeader()}, nil
}

func (*emptyPD) GetPrevRegion(context.Context, *pdpb.GetRegionRequest) (*pdpb.GetRegionResponse, error) {
	return &pdpb.GetRegionResponse{Header: notBootstrappedHeader()}, nil
}

func (*emptyPD) BatchScanRegions(
	context.Context, *pdpb.BatchScanRegionsRequest,
) (*pdpb.BatchScanRegionsResponse, error) {
	return &pdpb.BatchScanRegionsResponse{Header: notBootstrappedHeader()}, nil
}

func (*emptyPD) GetAllStores(context.Context, *pdpb.GetAllStoresRequest) (*pdpb.GetAllStoresResponse, error) {
	return &pdpb.GetAllStoresResponse{Header: notBootstrappedHeader()}, nil
}

// If no store has ever started, a call that times out reports that the cluster is not bootstrapped.
func TestErrorsNameUnbootstrappedCluster(t *testing.T) {
	synctest.Test(t, testEmptyCluster)
}

func testEmptyCluster(t *testing.T) {
	db := openEmptyCluster(t, func(p *emptyPD) pdpb.PDServer { return p })
	var calls sync.WaitGroup
	defer calls.Wait()
	require.EqualError(t, db.Ping(t.Context()),
		"tikvx: ping: unavailable: PD does not list the stores: cluster is not bootstrapped")
	for name, call := range map[string]func(context.Context) error{
		"get": func(ctx context.Context) error {
			return db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) error {
				_, err := s.Get(ctx, []byte("k"))
				return err
			})
		},
		"update": func(ctx context.Context) error {
			return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put([]byte("k"), []byte("v")) })
		},
		"scan": func(ctx context.Context) error {
			return db.View(ctx, func(ctx context.Context, s *tikvx.Snapshot) error {
				for _, err := range s.Scan(ctx) {
					return err
				}
				return nil
			})
		},
	} {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			err := call(ctx)
			require.ErrorIs(t, err, context.DeadlineExceeded, name)
			require.ErrorContains(t, err, "; waited for the region of a key from PD: cluster is not bootstrapped")
			var e *tikvx.Error
			require.ErrorAs(t, err, &e)
			require.Equal(t, tikvx.Awaited{PD: "the region of a key"}, e.Awaited)
			require.Equal(t, "PD: cluster is not bootstrapped", e.Detail)
			require.Empty(t, e.Last)
		})
	}
}
