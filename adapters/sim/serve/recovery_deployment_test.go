package serve_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/ports"
)

// deployment is a served world on a podNetwork, with three members of PD.
type deployment struct {
	*serve.Cluster
	*podNetwork
	id              uint64
	members, stores []*pod
	// leader is PD's leader, or nil during an election.
	leader *pod
	// collected is a timestamp that GC has passed.
	collected ports.Timestamp
}

// deploy serves a world until the test ends. The test must run in virtual time.
func deploy(t *testing.T, n *podNetwork, config sim.Config) *deployment {
	const history = 20 * time.Minute
	config.Epoch = time.Now().Add(-history).UnixMilli()
	config.GCLife = history / 2
	w, err := sim.New(config)
	require.NoError(t, err)
	w.Run(w.Now().Add(history), func() bool { return false })
	w.Heal() // ends GC
	d := &deployment{podNetwork: n, id: w.ClusterID(), collected: ports.ComposeTimestamp(config.Epoch, 1)}
	listeners := []net.Listener{n.listen("")}
	for i := range 3 {
		d.members = append(d.members, n.listen(fmt.Sprintf("pd%d.c%d:2379", i+1, d.id)))
		d.stores = append(d.stores, n.listen(fmt.Sprintf("tikv%d.c%d:20160", i+1, d.id)))
		listeners = append(listeners, d.stores[i])
	}
	d.leader = d.members[0]
	d.Cluster = serve.StartOn(w, listeners)
	for _, p := range d.members {
		m := pdMember{d, p}
		d.ServePD(p, grpc.ChainUnaryInterceptor(m.interceptCall), grpc.ChainStreamInterceptor(m.interceptStream))
	}
	t.Cleanup(d.Close)
	d.Do(func(w *sim.World) { w.OnViolation(func(v sim.Violation) { t.Errorf("violation: %v", v) }) })
	return d
}

// open opens a client, which is closed at the end of the test.
func (d *deployment) open(t *testing.T, opts ...tikvx.ClientOption) *tikvx.Client {
	var endpoints []string
	d.do(func() {
		for _, p := range d.members {
			endpoints = append(endpoints, p.name)
		}
	})
	db, err := tikvx.Open(t.Context(), endpoints, append(opts, tikvx.WithDialer(d.dial))...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close(context.Background()) })
	return db
}

// pdMember gives a server of the simulated PD the role checks of a member (PD: server/grpc_service.go:
// validateRoleInRequest, Tso), and makes it advertise the pods' names.
type pdMember struct {
	*deployment
	self *pod
}

// admit returns the error with which the member rejects a request, or nil. Requests without PD's header, such as those
// for etcd, are not checked.
func (m pdMember) admit(ctx context.Context, req any) error {
	r, ok := req.(interface{ GetHeader() *pdpb.RequestHeader })
	if _, isDiscovery := req.(*pdpb.GetMembersRequest); !ok || isDiscovery {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	md, _ := metadata.FromIncomingContext(ctx)
	forwards := m.leader != nil && strings.Join(md["pd-forwarded-host"], "") == "http://"+m.leader.name
	serves := m.leader == m.self || forwards || md["pd-allow-follower-handle"] != nil
	switch _, isTSO := req.(*pdpb.TsoRequest); {
	case !serves && !isTSO:
		return status.Error(codes.Unavailable, "not leader")
	case r.GetHeader().GetClusterId() != m.id:
		return status.Error(codes.FailedPrecondition, "mismatch cluster id")
	case !serves:
		return status.Error(codes.Unknown, "requested pd is not leader of cluster")
	}
	return nil
}

func (m pdMember) interceptCall(
	ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler,
) (any, error) {
	if err := m.admit(ctx, req); err != nil {
		return nil, err
	}
	resp, err := handle(ctx, req)
	m.mu.Lock()
	defer m.mu.Unlock()
	switch r := resp.(type) {
	case *pdpb.GetMembersResponse:
		m.listMembers(r)
	case *pdpb.GetStoreResponse:
		m.nameStores(r.GetStore())
	case *pdpb.GetAllStoresResponse:
		m.nameStores(r.GetStores()...)
	}
	return resp, err
}

func (m pdMember) listMembers(r *pdpb.GetMembersResponse) {
	*r = pdpb.GetMembersResponse{Header: r.Header}
	for i, p := range m.members {
		r.Members = append(r.Members, &pdpb.Member{MemberId: uint64(i + 1), ClientUrls: []string{"http://" + p.name}})
		if p == m.leader {
			r.Leader = r.Members[i]
		}
	}
}

func (m pdMember) nameStores(stores ...*metapb.Store) {
	for _, s := range stores {
		if s != nil {
			s.Address = m.stores[s.Id-1].name
		}
	}
}

func (m pdMember) interceptStream(
	srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler,
) error {
	return handle(srv, memberStream{s, m})
}

type memberStream struct {
	grpc.ServerStream
	member pdMember
}

func (s memberStream) RecvMsg(req any) error {
	if err := s.ServerStream.RecvMsg(req); err != nil {
		return err
	}
	return s.member.admit(s.Context(), req)
}

// otherService starts a gRPC server that has only a health service, which reports the given status.
func otherService(t *testing.T, n *podNetwork, state healthpb.HealthCheckResponse_ServingStatus) *pod {
	server, checks := grpc.NewServer(), health.NewServer()
	checks.SetServingStatus("", state)
	healthpb.RegisterHealthServer(server, checks)
	return serveInPod(t, n.listen("service-"+state.String()), server)
}

// mutePod starts a gRPC server that responds to pings, but to no call.
func mutePod(t *testing.T, n *podNetwork) *pod {
	hang := func(_ any, s grpc.ServerStream) error {
		<-s.Context().Done()
		return s.Context().Err()
	}
	return serveInPod(t, n.listen("mute"), grpc.NewServer(grpc.UnknownServiceHandler(hang)))
}

func serveInPod(t *testing.T, p *pod, server *grpc.Server) *pod {
	go func() { _ = server.Serve(p) }()
	t.Cleanup(server.Stop)
	return p
}

// webPod starts a server that responds to each connection as an HTTP/1 server does to gRPC.
func webPod(t *testing.T, n *podNetwork) *pod {
	p := n.listen("web")
	go func() {
		for conn, err := p.Accept(); err == nil; conn, err = p.Accept() {
			_, _ = conn.Write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"))
			_ = conn.Close()
		}
	}()
	t.Cleanup(p.close)
	return p
}
