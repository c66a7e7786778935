package grpc_test

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	grpcgo "google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/ports"
)

// proxy is a server that forwards calls to other stores and answers health checks itself, as TiKV does.
type proxy struct {
	ports.Endpoint
	targets map[string]*grpcgo.ClientConn
}

func newProxy(t *testing.T, stores ...*store) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p := &proxy{ports.Endpoint{Store: 9, Address: listener.Addr().String()}, map[string]*grpcgo.ClientConn{}}
	for _, s := range stores {
		cc, err := grpcgo.NewClient(s.address, grpcgo.WithTransportCredentials(insecure.NewCredentials()))
		require.NoError(t, err)
		t.Cleanup(func() { cc.Close() })
		p.targets[s.address] = cc
	}
	server := grpcgo.NewServer(grpcgo.ForceServerCodecV2(bytesCodec{}), grpcgo.UnknownServiceHandler(p.handle))
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return p
}

func (p *proxy) handle(_ any, in grpcgo.ServerStream) error {
	method, _ := grpcgo.MethodFromServerStream(in)
	if answer := []byte(serving); method == healthCheck {
		return in.SendMsg(&answer)
	}
	hosts := metadata.ValueFromIncomingContext(in.Context(), "tikv-forwarded-host")
	if len(hosts) != 1 || p.targets[hosts[0]] == nil {
		return status.Error(codes.Canceled, "no connection")
	}
	both := &grpcgo.StreamDesc{ServerStreams: true, ClientStreams: true}
	out, err := p.targets[hosts[0]].NewStream(in.Context(), both, method, grpcgo.ForceCodecV2(bytesCodec{}))
	if err != nil {
		return err
	}
	go copyMessages(in.RecvMsg, out.SendMsg)
	copyMessages(out.RecvMsg, in.SendMsg)
	return nil
}

// copyMessages copies messages from receive to send until either fails.
func copyMessages(receive, send func(any) error) {
	for {
		var body []byte
		if receive(&body) != nil || send(&body) != nil {
			return
		}
	}
}

// eventChan is a sink that sends events to a channel.
type eventChan chan ports.Event

func (r eventChan) Post(ev ports.Event) { r <- ev }

// forward submits a request that goes through a proxy.
func (r *fixture) forward(p *proxy, s *store, req ports.Request) eventChan {
	hdr, got := header, make(eventChan, 1)
	hdr.Via = p.Endpoint
	r.network.Submit(s.endpoint(), &hdr, req, r.clock.Now().Add(time.Minute), ports.Tok{}, got)
	return got
}

func (r *fixture) probeVia(p *proxy, s *store, limit time.Duration) ports.CauseKind {
	got := make(eventChan, 1)
	r.network.ProbeVia(s.endpoint(), p.Endpoint, r.clock.Now().Add(limit), ports.Tok{}, got)
	return (<-got).Cause.Kind
}

func (s *store) endpoint() ports.Endpoint { return ports.Endpoint{Store: 1, Address: s.address} }

// Forwarded batch and unary requests reach their target store, and each target gets one stream.
func TestForwardedRequestsReachTheirTarget(t *testing.T) {
	a, b, unknown := newStore(t), newStore(t), newStore(t)
	p, r := newProxy(t, a, b), newFixture(t, grpc.Config{})
	get, unary := &ports.RawGetRequest{Key: []byte("k")}, &ports.RawGetKeyTTLRequest{Key: []byte("k")}
	for _, req := range []ports.Request{get, unary, get} {
		require.Equal(t, ports.EventReply, (<-r.forward(p, a, req)).Kind)
		require.Equal(t, ports.CauseConnection, (<-r.forward(p, unknown, req)).Cause.Kind)
		require.Equal(t, ports.EventReply, (<-r.forward(p, b, req)).Kind)
	}
	for s, want := range map[*store][2]int{a: {1, 3}, b: {1, 3}, unknown: {}} {
		s.do(func() { require.Equal(t, want, [2]int{s.streams, s.requests}) })
	}
	require.Equal(t, ports.CauseNone, r.probeVia(p, a, time.Minute))
	require.Equal(t, ports.CauseConnection, r.probeVia(p, unknown, time.Minute))
}

// Requests to a hung store behind a healthy proxy fail with CauseHung. Other stores behind the proxy stay reachable.
func TestHungStoreBehindProxyIsDetected(t *testing.T) {
	t.Parallel()
	hung, healthy := newStore(t), newStore(t)
	p, r := newProxy(t, hung, healthy), newFixture(t, grpc.Config{})
	get := &ports.RawGetRequest{Key: []byte("k")}
	require.Equal(t, ports.EventReply, (<-r.forward(p, hung, get)).Kind)
	hung.hang()
	waiting := r.forward(p, hung, get)
	require.NotEqual(t, ports.CauseNone, r.probeVia(p, hung, 100*time.Millisecond))
	require.Equal(t, ports.EventReply, (<-r.forward(p, healthy, get)).Kind)
	ev := <-waiting
	require.Equal(t, ports.EventLost, ev.Kind)
	require.Equal(t, ports.CauseHung, ev.Cause.Kind)

	for _, moved := range []ports.Endpoint{p.Endpoint, hung.endpoint()} {
		waiting = r.forward(p, hung, get)
		r.network.Forget(moved)
		require.Equal(t, ports.CauseConnection, (<-waiting).Cause.Kind)
	}
}
