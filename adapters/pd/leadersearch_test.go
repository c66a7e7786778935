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
	ticks := clock.New()
	defer ticks.Close()
	began := time.Now()
	c, err := pd.Open(ctx, pd.Config{Endpoints: endpoints, Clock: ticks}.WithDial(n.dial))
	took := time.Since(began)
	if err == nil {
		c.Close()
	}
	return took, err
}

// TestAllRefuse: if every endpoint refuses connections, Open fails after a second with the reason of each.
func TestAllRefuse(t *testing.T) {
	virtual(t, func(t *testing.T, n *network) {
		took, err := n.tryOpen(t.Context(), "a:1", "b:2")
		require.ErrorContains(t, err, "PD endpoints: a:1: no server at a:1; b:2: no server at b:2")
		require.Less(t, took, 2*time.Second)
		_, err = n.tryOpen(t.Context(), "a:1")
		require.EqualError(t, err, "PD endpoint a:1: no server at a:1")
	})
}

// TestRestart: Open succeeds if a PD refuses connections for a moment.
func TestRestart(t *testing.T) {
	virtual(t, func(t *testing.T, n *network) {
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

// TestOneEndpointOfThree: endpoints that refuse or do not answer delay Open by a second at most.
func TestOneEndpointOfThree(t *testing.T) {
	virtual(t, func(t *testing.T, n *network) {
		p, mute := n.pd(t), n.pd(t)
		mute.do(func() { mute.silentMembers, mute.silent = true, true })
		took, err := n.tryOpen(t.Context(), "a:1", mute.address, p.address)
		require.NoError(t, err)
		require.LessOrEqual(t, took, time.Second)
	})
}

// TestSilentEndpoint: if a server accepts connections but does not answer, Open waits until the context ends.
func TestSilentEndpoint(t *testing.T) {
	virtual(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		p.do(func() { p.silentMembers, p.silent = true, true })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		took, err := n.tryOpen(ctx, p.address)
		require.EqualError(t, err, "PD endpoint "+p.address+": connected, but no answer")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, time.Minute, took)

		ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		n.slow = time.Hour
		_, err = n.tryOpen(ctx, "a:1")
		require.EqualError(t, err, "PD endpoint a:1: no answer")
	})
}

// TestAdvertisedAddress: PD answers, but advertises an address for its leader that cannot be reached. The error
// contains that address.
func TestAdvertisedAddress(t *testing.T) {
	virtual(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		p.do(func() { p.member = "pd0:2379" })
		took, err := n.tryOpen(t.Context(), p.address)
		require.EqualError(t, err, "PD endpoint "+p.address+
			": PD's leader advertises the address pd0:2379, which cannot be reached: no server at pd0:2379")
		require.Less(t, took, 2*time.Second)
	})
}

// TestAnotherService: the server at the endpoint speaks gRPC but is not PD, a TiKV store for example.
func TestAnotherService(t *testing.T) {
	virtual(t, func(t *testing.T, n *network) {
		listener, address := n.listen()
		server := grpc.NewServer()
		go server.Serve(listener)
		defer server.Stop()
		_, err := n.tryOpen(t.Context(), address)
		require.EqualError(t, err, "PD endpoint "+address+": the server is not PD")
	})
}

// refusingPD answers GetMembers with an error, in the header or as a status.
type refusingPD struct {
	pdpb.UnimplementedPDServer
	header *pdpb.Error
	status error
}

func (p *refusingPD) GetMembers(context.Context, *pdpb.GetMembersRequest) (*pdpb.GetMembersResponse, error) {
	return &pdpb.GetMembersResponse{Header: &pdpb.ResponseHeader{ClusterId: clusterID, Error: p.header}}, p.status
}

// TestRefusedOpening: the error of Open contains the text of PD's error.
func TestRefusedOpening(t *testing.T) {
	for _, p := range []*refusingPD{
		{header: &pdpb.Error{Type: pdpb.ErrorType_UNKNOWN, Message: "etcd is busy"}},
		{status: status.Error(codes.Unknown, "etcd is busy")},
	} {
		virtual(t, func(t *testing.T, n *network) {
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

// TestNoLeader: Open waits while the members elect a leader.
func TestNoLeader(t *testing.T) {
	virtual(t, func(t *testing.T, n *network) {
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

// TestSlowAccept: a PD that takes five seconds to accept a connection is reached over the first one, by Open and after
// a lost connection.
func TestSlowAccept(t *testing.T) {
	virtual(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		n.slow = 5 * time.Second
		took, err := n.tryOpen(t.Context(), p.address)
		require.NoError(t, err)
		require.Less(t, took, 6*time.Second)
		require.Equal(t, 1, n.connections())

		r := n.open(t, p)
		r.served(r.askAll(time.Minute))
		n.drop()
		lost := r.clock.Now()
		require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
		require.Less(t, r.clock.Now().Sub(lost), 10*time.Second)
	})
}

// TestReasonsOfTLS: the error of Open says what is wrong with TLS or with the server's certificate.
func TestReasonsOfTLS(t *testing.T) {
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
			ticks := clock.New()
			defer ticks.Close()
			c.cfg.Endpoints, c.cfg.Clock = []string{p.address}, ticks
			_, err := pd.Open(t.Context(), c.cfg)
			require.ErrorContains(t, err, "PD endpoint "+p.address+": ")
			require.ErrorContains(t, err, c.text)
		})
	}
}

// TestReplacedCertificates: new connections to PD use the current contents of the files, for the CA and for the
// client's certificate.
func TestReplacedCertificates(t *testing.T) {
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
	ticks := clock.New()
	defer ticks.Close()
	client, err := pd.Open(t.Context(), pd.Config{
		Endpoints: []string{p.address}, CA: files.CA, Cert: files.Cert, Key: files.Key, Clock: ticks,
	})
	require.NoError(t, err)
	defer client.Close()
	r := &rig{t: t, pd: p, clock: ticks, client: client}
	require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
	p.stop()
	next := start(p.address)
	next.do(func() { next.physical = p.physical + 1000 })
	require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
	require.Equal(t, ports.EventPlaced, r.ask(ports.Query{Kind: ports.QueryRegion}, time.Minute).Kind)
}
