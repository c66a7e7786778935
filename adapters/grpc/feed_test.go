package grpc_test

import (
	"bytes"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	rpc "google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/internal/dial/dialtest"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/certs"
)

// The contract of feeds needs a store with transactions, so adapters/sim/serve runs it on this adapter.

// feedStore answers a registration with one row, whose value has as many bytes as the checkpoint says. Some regions
// behave differently.
type feedStore struct {
	net.Listener
	to ports.Endpoint
	// connections counts the open connections, and accepted all connections so far. streams counts the open feeds,
	// flooded the messages sent for floodRegion, and checks the health checks.
	connections, accepted, streams, flooded, checks atomic.Int64
}

const (
	floodRegion = 100 + iota
	silentRegion
	malformedRegion
	endingRegion
	failingRegion
	// liveRegion ends its scan before the row.
	liveRegion
)

func serveFeeds(t *testing.T, listener net.Listener, options ...rpc.ServerOption) *feedStore {
	s := &feedStore{Listener: listener, to: ports.Endpoint{Store: 1, Address: listener.Addr().String()}}
	server := rpc.NewServer(append(options, rpc.ForceServerCodecV2(bytesCodec{}), rpc.UnknownServiceHandler(s.handle),
		rpc.WaitForHandlers(true), rpc.MaxConcurrentStreams(100))...)
	go func() { _ = server.Serve(s) }()
	t.Cleanup(server.Stop)
	return s
}

// withFeedStore runs a test in virtual time.
func withFeedStore(t *testing.T, test func(t *testing.T, s *feedStore, r *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		memory := new(dialtest.Network)
		test(t, serveFeeds(t, memory.Listen()), newFixture(t, grpc.Config{Dialer: memory}))
	})
}

func (s *feedStore) Accept() (net.Conn, error) {
	conn, err := s.Listener.Accept()
	if err != nil {
		return nil, err
	}
	s.accepted.Add(1)
	s.connections.Add(1)
	return acceptedConn{conn, sync.OnceFunc(func() { s.connections.Add(-1) })}, nil
}

type acceptedConn struct {
	net.Conn
	closed func()
}

func (c acceptedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

func (s *feedStore) handle(_ any, stream rpc.ServerStream) error {
	features := metadata.ValueFromIncomingContext(stream.Context(), "features")
	method, _ := rpc.MethodFromServerStream(stream)
	if method == healthCheck {
		s.checks.Add(1)
	}
	if method != "/cdcpb.ChangeData/EventFeedV2" || len(features) != 1 || features[0] != "stream-multiplexing" {
		return status.Error(codes.Unimplemented, "unknown method")
	}
	s.streams.Add(1)
	defer s.streams.Add(-1)
	for {
		var body []byte
		if err := stream.RecvMsg(&body); err != nil {
			return err
		}
		r, err := wire.DecodeFeedRequest(body)
		if err != nil || r.Cluster != 1 || r.Action != wire.FeedRegister || r.Region == failingRegion {
			return status.Error(codes.PermissionDenied, "no more")
		}
		row := ports.FeedRow{Kind: ports.RowCommitted, Value: bytes.Repeat([]byte{'v'}, int(r.Checkpoint))}
		var message []byte
		for message = range wire.FeedMessages(1, []ports.FeedEvent{{FeedID: r.FeedID, Rows: []ports.FeedRow{row}}}) {
		}
		switch r.Region {
		case floodRegion:
			for stream.SendMsg(&message) == nil {
				s.flooded.Add(1)
			}
		case liveRegion:
			end := ports.FeedEvent{FeedID: r.FeedID, Rows: []ports.FeedRow{{Kind: ports.RowInitialized}}}
			for initialized := range wire.FeedMessages(1, []ports.FeedEvent{end}) {
				_ = stream.SendMsg(&initialized)
			}
			_ = stream.SendMsg(&message)
		case silentRegion:
		case malformedRegion:
			_ = stream.SendMsg(&[]byte{0x0a, 0x05})
		case endingRegion:
			return nil
		default:
			_ = stream.SendMsg(&message)
		}
	}
}

// register opens a feed and registers a region.
func (r *fixture) register(to ports.Endpoint, region ports.RegionID, size int) ports.Feed {
	feed := r.network.OpenFeed(to)
	feed.Register(&ports.FeedRegistration{
		Request: 1, Region: region, Checkpoint: ports.Timestamp(size),
	})
	return feed
}

func nextOf(feed ports.Feed) ports.Event {
	got := make(oneEvent, 1)
	feed.More(ports.Tok{}, got)
	return <-got
}

func requireRow(t *testing.T, feed ports.Feed, size int) {
	t.Helper()
	ev := nextOf(feed)
	require.Equal(t, ports.EventReply, ev.Kind, ev.Cause)
	require.Equal(t, size, bytes.Count(ev.Reply.(*ports.FeedReply).Events[0].Rows[0].Value, []byte{'v'}))
	ev.Lease.Release()
}

func TestFeedKeepsTheOrderOfRequestsAndTakesLargeMessages(t *testing.T) {
	withFeedStore(t, func(t *testing.T, s *feedStore, r *fixture) {
		feed, sizes := r.network.OpenFeed(s.to), []int{1, 5 << 10, 2, 9 << 20, 3}
		for _, size := range sizes {
			feed.Register(&ports.FeedRegistration{Checkpoint: ports.Timestamp(size)})
		}
		for _, size := range sizes {
			requireRow(t, feed, size)
		}
	})
}

func TestOversizeMessageEndsAFeedAndOnlyAScanRaisesTheLimit(t *testing.T) {
	const oversize = 21 << 20
	withFeedStore(t, func(t *testing.T, s *feedStore, r *fixture) {
		for range 2 {
			live := r.register(s.to, liveRegion, oversize)
			require.Equal(t, ports.RowInitialized, nextOf(live).Reply.(*ports.FeedReply).Events[0].Rows[0].Kind)
			requireFailed(t, nextOf(live), ports.EventLost, ports.CauseConnection)
		}
		requireFailed(t, nextOf(r.register(s.to, 1, oversize)), ports.EventLost, ports.CauseConnection)
		requireRow(t, r.register(s.to, 1, oversize), oversize)
	})
}

func TestFeedThatIsNotReadHoldsOnlyItselfBack(t *testing.T) {
	withFeedStore(t, func(t *testing.T, s *feedStore, r *fixture) {
		flood := r.register(s.to, floodRegion, floodMessage)
		requireRow(t, flood, floodMessage)
		synctest.Wait()
		require.Less(t, s.flooded.Load()*floodMessage, int64(2<<20))
		requireRow(t, r.register(s.to, 1, 1), 1)
		flood.Cancel()
		requireFailed(t, nextOf(flood), ports.EventLost, ports.CauseConnection)
		synctest.Wait()
		require.EqualValues(t, 1, s.streams.Load())
		require.EqualValues(t, 1, s.accepted.Load())
	})
}

func TestFeedConnectionCarriesNoOtherCallsAndClosesWhenIdle(t *testing.T) {
	withFeedStore(t, func(t *testing.T, s *feedStore, r *fixture) {
		for range 3 {
			feed := r.register(s.to, 1, 1)
			requireRow(t, feed, 1)
			feed.Cancel()
		}
		require.EqualValues(t, 1, s.accepted.Load())
		got := make(oneEvent, 1)
		call := &ports.OpaqueRequest{Of: ports.VerbOpaqueStore, Method: "/test.Test/Echo"}
		r.network.Submit(s.to, &ports.Header{}, call, ports.Never, ports.Tok{}, got)
		<-got
		require.EqualValues(t, 2, s.accepted.Load())
		time.Sleep(2 * time.Minute)
		require.Zero(t, s.connections.Load())
	})
}

// The server allows 100 streams on a connection.
func TestFeedsExceedTheStreamsOfOneConnection(t *testing.T) {
	withFeedStore(t, func(t *testing.T, s *feedStore, r *fixture) {
		for range 250 {
			requireRow(t, r.register(s.to, 1, 1), 1)
		}
		require.EqualValues(t, 3, s.accepted.Load())
		time.Sleep(15 * time.Second) // virtual time
		require.EqualValues(t, 3, s.checks.Load(), "each connection has a stream for its health check")
	})
}

func TestSilentFeedConnectionIsReplaced(t *testing.T) {
	withFeedStore(t, func(t *testing.T, s *feedStore, r *fixture) {
		feed, got := r.register(s.to, silentRegion, 0), make(oneEvent, 1)
		feed.More(ports.Tok{}, got)
		time.Sleep(3 * time.Second)
		require.Empty(t, got)
		feed.Cancel()
		requireFailed(t, <-got, ports.EventLost, ports.CauseConnection)
		requireRow(t, r.register(s.to, 1, 1), 1)
		synctest.Wait()
		require.EqualValues(t, 2, s.accepted.Load())
		require.EqualValues(t, 1, s.connections.Load())
	})
}

func TestFeedReportsWhyItHasEnded(t *testing.T) {
	withFeedStore(t, func(t *testing.T, s *feedStore, r *fixture) {
		requireFailed(t, nextOf(r.register(s.to, malformedRegion, 0)), ports.EventLost, ports.CauseMalformed)
		requireFailed(t, nextOf(r.register(s.to, endingRegion, 0)), ports.EventLost, ports.CauseConnection)
		ev := nextOf(r.register(s.to, failingRegion, 0))
		requireFailed(t, ev, ports.EventLost, ports.CauseConnection)
		require.Contains(t, ev.Cause.Text, "no more")
		ev = nextOf(r.register(ports.Endpoint{Address: "nowhere:1"}, 1, 0))
		requireFailed(t, ev, ports.EventUnsent, ports.CauseConnection)

		for _, c := range []struct {
			end   func()
			cause ports.CauseKind
		}{{func() { r.network.Forget(s.to) }, ports.CauseConnection}, {r.network.Close, ports.CauseClosed}} {
			feed, got := r.register(s.to, 1, 1), make(oneEvent, 1)
			requireRow(t, feed, 1)
			feed.More(ports.Tok{}, got)
			c.end()
			requireFailed(t, <-got, ports.EventLost, c.cause)
			requireFailed(t, nextOf(feed), ports.EventLost, c.cause)
			synctest.Wait()
			require.Zero(t, s.connections.Load())
		}
		requireFailed(t, nextOf(r.register(s.to, 1, 1)), ports.EventUnsent, ports.CauseClosed)
	})
}

func TestStoreWithoutFeedIsUnimplemented(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, r := newStreamStore(t)
		requireFailed(t, nextOf(r.register(s.to, 1, 1)), ports.EventLost, ports.CauseUnimplemented)
	})
}

func TestFeedUsesTLSAndCompression(t *testing.T) {
	authority := certs.New(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := serveFeeds(t, listener, rpc.Creds(credentials.NewTLS(authority.Server(tls.NoClientCert))),
		//lint:ignore SA1019 the replacement is global
		rpc.RPCDecompressor(rpc.NewGZIPDecompressor()))
	r := newFixture(t, grpc.Config{TLS: &tls.Config{RootCAs: authority.Pool()}, Compression: true})
	requireRow(t, r.register(s.to, 1, 1), 1)
}
