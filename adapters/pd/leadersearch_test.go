package pd_test

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/certs"
)

// tryOpen opens and closes a client, and returns how long opening took.
func (n *network) tryOpen(ctx context.Context, endpoints ...string) (time.Duration, error) {
	clk := clock.New()
	defer clk.Close()
	began := time.Now()
	c, err := pd.Open(ctx, pd.Config{Endpoints: endpoints, Clock: clk}.WithDial(n.dial))
	took := time.Since(began)
	if err == nil {
		c.Close()
	}
	return took, err
}

// If every endpoint refuses connections, Open fails after a second and reports the reason for each endpoint.
func TestOpenFailsIfAllEndpointsRefuse(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		took, err := n.tryOpen(t.Context(), "a:1", "b:2")
		require.ErrorContains(t, err, "PD endpoints: a:1: no server at a:1; b:2: no server at b:2")
		require.Less(t, took, 2*time.Second)
		_, err = n.tryOpen(t.Context(), "a:1")
		require.EqualError(t, err, "PD endpoint a:1: no server at a:1")
	})
}

// Open succeeds if PD refuses connections briefly, as during a restart.
func TestOpenSurvivesPDRestart(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		listener := n.listeners[p.address]
		delete(n.listeners, p.address)
		time.AfterFunc(700*time.Millisecond, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.listeners[p.address] = listener
		})
		took, err := n.tryOpen(t.Context(), p.address)
		require.NoError(t, err)
		require.Less(t, took, 2*time.Second)
	})
}

// Endpoints that refuse connections or do not respond delay Open by at most a second.
func TestOpenNeedsOnlyOneWorkingEndpoint(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p, mute := n.pd(t), n.pd(t)
		mute.do(func() { mute.silentMembers, mute.silent = true, true })
		took, err := n.tryOpen(t.Context(), "a:1", mute.address, p.address)
		require.NoError(t, err)
		require.LessOrEqual(t, took, time.Second)
	})
}

// If a server accepts connections but does not respond, Open waits until its context is done.
func TestOpenWaitsForUnresponsiveEndpoint(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		p.do(func() { p.silentMembers, p.silent = true, true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		took, err := n.tryOpen(ctx, p.address)
		require.EqualError(t, err, "PD endpoint "+p.address+": connected, but no response")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, time.Minute, took)

		ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		n.acceptDelay = time.Hour
		_, err = n.tryOpen(ctx, "a:1")
		require.EqualError(t, err, "PD endpoint a:1: no response")
	})
}

// PD responds, but advertises an unreachable leader address. The error must contain that address.
func TestOpenReportsUnreachableLeaderAddress(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		p.do(func() { p.member = "pd0:2379" })
		took, err := n.tryOpen(t.Context(), p.address)
		require.EqualError(t, err, "PD endpoint "+p.address+
			": PD's leader advertises the address pd0:2379, which cannot be reached: no server at pd0:2379")
		require.Less(t, took, 2*time.Second)
	})
}

// The server at the endpoint speaks gRPC but is not PD. It could be a TiKV store, for example.
func TestOpenDetectsServerThatIsNotPD(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		listener, address := n.listen()
		server := grpc.NewServer()
		go server.Serve(listener)
		defer server.Stop()
		_, err := n.tryOpen(t.Context(), address)
		require.EqualError(t, err, "PD endpoint "+address+": the server is not PD")
	})
}

// failingPD responds to GetMembers with an error, in the header or as a gRPC status.
type failingPD struct {
	pdpb.UnimplementedPDServer
	header *pdpb.Error
	status error
}

func (p *failingPD) GetMembers(context.Context, *pdpb.GetMembersRequest) (*pdpb.GetMembersResponse, error) {
	return &pdpb.GetMembersResponse{Header: &pdpb.ResponseHeader{ClusterId: clusterID, Error: p.header}}, p.status
}

func TestOpenErrorContainsPDMessage(t *testing.T) {
	for _, p := range []*failingPD{
		{header: &pdpb.Error{Type: pdpb.ErrorType_UNKNOWN, Message: "etcd is busy"}},
		{status: status.Error(codes.Unknown, "etcd is busy")},
	} {
		inVirtualTime(t, func(t *testing.T, n *network) {
			listener, address := n.listen()
			server := grpc.NewServer()
			pdpb.RegisterPDServer(server, p)
			go server.Serve(listener)
			defer server.Stop()
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			_, err := n.tryOpen(ctx, address)
			require.EqualError(t, err, "PD endpoint "+address+": PD: etcd is busy")
		})
	}
}

func TestOpenWaitsForLeaderElection(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		first, second := n.pair(t)
		elect := func(leader string) {
			for _, p := range []*fakePD{first, second} {
				p.do(func() { p.leader = leader })
			}
		}
		elect("")
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := n.tryOpen(ctx, first.address)
		require.EqualError(t, err, "PD endpoint "+first.address+": PD has no leader")
		time.AfterFunc(5*time.Second, func() { elect(second.address) })
		took, err := n.tryOpen(t.Context(), first.address)
		require.NoError(t, err)
		require.Less(t, took, 6*time.Second)
	})
}

// PD takes five seconds to accept a connection. The first attempt must succeed, both in Open and after a lost
// connection.
func TestSlowAcceptDoesNotTimeOut(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		n.acceptDelay = 5 * time.Second
		took, err := n.tryOpen(t.Context(), p.address)
		require.NoError(t, err)
		require.Less(t, took, 6*time.Second)
		require.Equal(t, 1, n.connections())

		r := n.open(t, p)
		r.requireServed(r.requestAll(time.Minute))
		n.blackhole()
		lost := r.clock.Now()
		require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
		require.Less(t, r.clock.Now().Sub(lost), 10*time.Second)
	})
}

func TestOpenExplainsTLSFailures(t *testing.T) {
	authority := certs.New(t)
	encrypted := grpc.Creds(credentials.NewTLS(authority.Server(tls.NoClientCert)))
	expired := grpc.Creds(credentials.NewTLS(&tls.Config{
		Certificates: []tls.Certificate{authority.Leaf(-time.Hour)}, MinVersion: tls.VersionTLS12,
	}))
	trust, other := &tls.Config{RootCAs: authority.Pool()}, &tls.Config{RootCAs: certs.New(t).Pool()}
	for name, c := range map[string]struct {
		server []grpc.ServerOption
		cfg    pd.Config
		text   string
	}{
		"plain text against TLS": {[]grpc.ServerOption{encrypted}, pd.Config{}, "the server expects TLS"},
		"TLS against plain text": {nil, pd.Config{TLS: trust}, "the server does not speak TLS"},
		"expired":                {[]grpc.ServerOption{expired}, pd.Config{TLS: trust}, "expired"},
		"unknown authority":      {[]grpc.ServerOption{encrypted}, pd.Config{TLS: other}, "unknown authority"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := newFakePD(t, c.server...)
			clk := clock.New()
			defer clk.Close()
			c.cfg.Endpoints, c.cfg.Clock = []string{p.address}, clk
			_, err := pd.Open(t.Context(), c.cfg)
			require.ErrorContains(t, err, "PD endpoint "+p.address+": ")
			require.ErrorContains(t, err, c.text)
		})
	}
}

// New connections to PD use the current contents of the CA and client certificate files.
func TestReplacedCertificatesAreReloaded(t *testing.T) {
	files := certs.In(t.TempDir())
	start := func(address string) *fakePD {
		authority := certs.New(t)
		authority.WriteCA(files)
		authority.WritePair(files)
		listener, err := net.Listen("tcp", address)
		require.NoError(t, err)
		return startPD(t, listener, listener.Addr().String(),
			grpc.Creds(credentials.NewTLS(authority.Server(tls.RequireAndVerifyClientCert))))
	}
	p := start("127.0.0.1:0")
	clk := clock.New()
	defer clk.Close()
	client, err := pd.Open(t.Context(), pd.Config{
		Endpoints: []string{p.address}, CA: files.CA, Cert: files.Cert, Key: files.Key, Clock: clk,
	})
	require.NoError(t, err)
	defer client.Close()
	r := &fixture{t: t, pd: p, clock: clk, client: client}
	require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
	p.stop()
	next := start(p.address)
	next.do(func() { next.physical = p.physical + 1000 })
	require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
	require.Equal(t, ports.EventPlaced, r.query(ports.Query{Kind: ports.QueryRegion}, time.Minute).Kind)
}
