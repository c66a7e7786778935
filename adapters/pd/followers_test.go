package pd_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// trio is a client of a PD with a leader, which is fixture.pd, and two followers.
type trio struct {
	*fixture
	followers [2]*fakePD
	// served and relayed count the requests that followers have served themselves, and the requests and streams that they
	// have passed on. streams is the number of open relayed streams.
	served, relayed, streams atomic.Int32
	// undelivered counts the responses that a follower could not relay, because the client had ended the stream.
	undelivered atomic.Int32
	// isolated makes the followers unable to reach the leader.
	isolated atomic.Bool

	mu sync.Mutex
	// cut is set while the client cannot reach the leader. toLeader holds its connections to the leader.
	cut      bool
	toLeader []*conn
}

var errNotLeader = status.Error(codes.Unavailable, "not leader")

func newTrio(t *testing.T, n *network, cfg pd.Config) *trio {
	r := &trio{fixture: &fixture{t: t, pd: n.pd(t), clock: clock.New()}}
	addresses := []string{r.pd.address}
	for i := range r.followers {
		listener, address := n.listen()
		r.followers[i] = startPD(t, listener, address, grpc.UnaryInterceptor(r.onCall), grpc.StreamInterceptor(r.onStream))
		addresses = append(addresses, address)
	}
	for _, p := range append(r.followers[:], r.pd) {
		p.do(func() { p.allMembers, p.leader = addresses, r.pd.address })
	}
	cfg.Endpoints, cfg.Clock = addresses, r.clock
	var err error
	r.client, err = pd.Open(t.Context(), cfg.WithDial(func(ctx context.Context, address string) (net.Conn, error) {
		c, err := n.dial(ctx, address)
		r.mu.Lock()
		defer r.mu.Unlock()
		if err == nil && address == r.pd.address {
			c.(*conn).lost.Store(r.cut)
			r.toLeader = append(r.toLeader, c.(*conn))
		}
		return c, err
	}))
	require.NoError(t, err)
	t.Cleanup(func() {
		r.close()
		r.clock.Close()
	})
	return r
}

// cutLeader drops all data between the client and the leader, or lets new connections work again.
func (r *trio) cutLeader(cut bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cut = cut
	for _, c := range r.toLeader {
		c.lost.Store(true)
	}
}

// relays reports whether a follower passes a request on to the leader.
func (r *trio) relays(ctx context.Context) bool {
	hosts := metadata.ValueFromIncomingContext(ctx, "pd-forwarded-host")
	return len(hosts) == 1 && hosts[0] == "http://"+r.pd.address && !r.isolated.Load()
}

// onCall admits a follower's unary calls as PD does.
func (r *trio) onCall(ctx context.Context, req any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler) (any, error) {
	switch method := info.FullMethod; {
	case strings.HasSuffix(method, "GetMembers"):
	case r.relays(ctx):
		r.relayed.Add(1)
	case strings.Contains(method, "Region") && metadata.ValueFromIncomingContext(ctx, "pd-allow-follower-handle") != nil:
		r.served.Add(1)
	default:
		return nil, errNotLeader
	}
	return serve(ctx, req)
}

// onStream lets the leader serve a follower's timestamp stream.
func (r *trio) onStream(_ any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, serve grpc.StreamHandler) error {
	if !r.relays(stream.Context()) {
		return errNotLeader
	}
	r.relayed.Add(1)
	r.streams.Add(1)
	defer r.streams.Add(-1)
	return serve(r.pd, relayedStream{stream, &r.undelivered})
}

// relayedStream counts the responses that cannot be sent.
type relayedStream struct {
	grpc.ServerStream
	undelivered *atomic.Int32
}

func (s relayedStream) SendMsg(m any) error {
	err := s.ServerStream.SendMsg(m)
	if err != nil {
		s.undelivered.Add(1)
	}
	return err
}

// ask sends a query that must succeed within the default timeout, and returns the result.
func (r *trio) ask(q ports.Query) ports.Event {
	r.t.Helper()
	box := make(porttest.Mailbox, 1)
	r.client.Ask(&q, r.clock.Now().Add(3*time.Second), ports.Tok{}, box)
	ev := box.Next(r.t)
	require.Equal(r.t, ports.EventPlaced, ev.Kind, ev.Cause.Text)
	return ev
}

// timestamps requests a timestamp every 100 ms for d. They must increase. It returns the longest wait.
func (r *trio) timestamps(d time.Duration) (longest time.Duration) {
	r.t.Helper()
	box, last := make(porttest.Mailbox, 1), ports.Timestamp(0)
	for end := r.clock.Now().Add(d); r.clock.Now() < end; time.Sleep(100 * time.Millisecond) {
		began := r.clock.Now()
		r.client.Timestamp(began.Add(15*time.Second), ports.Tok{}, box)
		ev := box.Next(r.t)
		require.Greater(r.t, ev.TS, last, ev.Cause.Text)
		last, longest = ev.TS, max(longest, ev.Now.Sub(began))
	}
	return longest
}

func TestFollowersServeOnlyQueriesThatMayBeStale(t *testing.T) {
	for _, enabled := range []bool{false, true} {
		inVirtualTime(t, func(t *testing.T, n *network) {
			r := newTrio(t, n, pd.Config{Followers: enabled})
			for _, c := range []struct {
				query    ports.Query
				follower bool
			}{
				{ports.Query{Kind: ports.QueryRegion}, true},
				{ports.Query{Kind: ports.QueryRegionByEnd, Key: []byte("h")}, true},
				{ports.Query{Kind: ports.QueryRegions, Limit: 5}, true},
				{ports.Query{Kind: ports.QueryRegion, Fresh: true}, false},
				{ports.Query{Kind: ports.QueryRegions, Limit: 5, Buckets: true}, false},
				{ports.Query{Kind: ports.QueryStores}, false},
			} {
				before := r.served.Load()
				r.ask(c.query)
				require.Equal(t, enabled && c.follower, r.served.Load() > before, "%+v", c.query)
			}
		})
	}
}

// The leader serves a query that a follower fails, within the query's deadline. Failed followers are avoided for a
// while, and then used again.
func TestLeaderServesQueriesThatFollowersFail(t *testing.T) {
	for name, fail := range map[string]func(*fakePD){
		"no regions": func(p *fakePD) { p.regions = nil },
		"error":      func(p *fakePD) { p.requestErr = errors.New("region not found") },
		"hangs":      func(p *fakePD) { p.silent = true },
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, n *network) {
				r := newTrio(t, n, pd.Config{Followers: true})
				for _, p := range r.followers {
					p.do(func() { fail(p) })
				}
				for range 10 {
					require.Len(t, r.ask(ports.Query{Kind: ports.QueryRegion}).Regions, 1)
				}
				require.EqualValues(t, 2, r.served.Load(), "each follower is tried once")
				for _, p := range r.followers {
					p.do(func() { p.regions, p.requestErr, p.silent = testRegions(), nil, false })
				}
				time.Sleep(10 * time.Second)
				for range 10 {
					r.ask(ports.Query{Kind: ports.QueryRegion})
				}
				require.EqualValues(t, 12, r.served.Load())
			})
		})
	}
}

func TestTimestampProxyFallsBackToTheLeaderAndReturns(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		r := newTrio(t, n, pd.Config{TimestampProxy: true})
		r.isolated.Store(true)
		require.Less(t, r.timestamps(2*time.Second), time.Second)
		require.Zero(t, r.relayed.Load())
		r.isolated.Store(false)
		r.timestamps(12 * time.Second)
		require.EqualValues(t, 1, r.streams.Load())
		require.EqualValues(t, 1, r.relayed.Load(), "the stream stays on its follower")
		for _, p := range r.followers {
			p.stop()
		}
		require.Less(t, r.timestamps(2*time.Second), time.Second)
	})
}

func TestForwardingLastsWhileTheLeaderIsUnreachable(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		r := newTrio(t, n, pd.Config{Forwarding: true})
		r.requireServed(r.requestAll(time.Second))
		require.Zero(t, r.relayed.Load())

		r.cutLeader(true)
		r.requireServed(r.requestAll(10 * time.Second))
		for range 30 {
			time.Sleep(time.Second)
			r.requireServed(r.requestAll(time.Second))
		}

		r.cutLeader(false)
		r.timestamps(15 * time.Second) // a connection attempt takes up to ten seconds to fail
		before := r.relayed.Load()
		r.requireServed(r.requestAll(time.Second))
		require.Equal(t, before, r.relayed.Load())
		require.Zero(t, r.streams.Load())
	})
}

// probeWarnings counts the log lines about failed probes that give a cause.
type probeWarnings struct{ atomic.Int32 }

func (p *probeWarnings) Write(line []byte) (int, error) {
	if text := string(line); strings.Contains(text, "does not respond to probes") && strings.Contains(text, " error=") {
		p.Add(1)
	}
	return len(line), nil
}

func TestForwardingWarnsEachMinute(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		var warnings probeWarnings
		r := newTrio(t, n, pd.Config{Forwarding: true, Logger: slog.New(slog.NewTextHandler(&warnings, nil))})
		r.cutLeader(true)
		r.requireServed(r.requestAll(10 * time.Second))
		for range 3 {
			time.Sleep(time.Minute)
			require.Contains(t, []int32{1, 2}, warnings.Swap(0))
		}
	})
}

func TestRequestsAreNotForwardedByDefault(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		r := newTrio(t, n, pd.Config{})
		r.cutLeader(true)
		box := r.requestAll(10 * time.Second)
		for range cap(box) {
			require.Equal(t, ports.EventRefused, box.Next(t).Kind)
		}
		require.Zero(t, r.relayed.Load())
	})
}

// If no follower reaches the leader either, a request fails instead of circling among the followers.
func TestForwardedRequestFailsIfFollowersCannotReachTheLeader(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		r := newTrio(t, n, pd.Config{Forwarding: true})
		r.isolated.Store(true)
		r.cutLeader(true)
		box := make(porttest.Mailbox, 1)
		r.client.Ask(&ports.Query{Kind: ports.QueryRegion}, r.clock.Now().Add(time.Hour), ports.Tok{}, box)
		require.Equal(t, "PD: not leader", box.Next(t).Cause.Text)
	})
}

func TestBatchWaitSpacesTimestampRequests(t *testing.T) {
	const wait, calls = 10 * time.Millisecond, 100
	inVirtualTime(t, func(t *testing.T, n *network) {
		r := newTrio(t, n, pd.Config{BatchWait: wait})
		require.Zero(t, r.timestamps(time.Second), "an idle client does not wait")
		before := len(r.pd.batchSizes())
		box, began := make(porttest.Mailbox, calls), map[uint32]ports.Instant{}
		for gen := range uint32(calls) {
			began[gen] = r.clock.Now()
			r.client.Timestamp(began[gen].Add(time.Minute), ports.Tok{Gen: gen}, box)
			time.Sleep(time.Millisecond)
		}
		for range calls {
			ev := box.Next(t)
			require.Equal(t, ports.EventTimestamp, ev.Kind)
			require.LessOrEqual(t, ev.Now.Sub(began[ev.Tok.Gen]), wait)
		}
		require.InDelta(t, 11, len(r.pd.batchSizes())-before, 1)
	})
}
