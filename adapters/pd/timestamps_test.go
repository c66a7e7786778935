package pd_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pingcap/kvproto/pkg/tsopb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// timestamp requests one timestamp.
func (r *fixture) timestamp() ports.Event {
	r.t.Helper()
	box := make(porttest.Mailbox, 1)
	r.client.Timestamp(r.clock.Now().Add(time.Minute), ports.Tok{}, box)
	return box.Next(r.t)
}

// A caller gives up at its deadline, so if PD is unreachable the call must fail with the cause shortly before the
// deadline.
func TestCauseIsReportedBeforeDeadline(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
		delete(n.listeners, p.address)
		p.stop()
		for _, limit := range []time.Duration{time.Second, 40 * time.Millisecond, 500 * time.Millisecond, time.Second} {
			box := make(porttest.Mailbox, 2)
			deadline := r.clock.Now().Add(limit)
			r.client.Timestamp(deadline, ports.Tok{}, box)
			r.client.Timestamp(deadline.Add(time.Second), ports.Tok{}, box)
			for range 2 {
				ev := box.Next(t)
				require.Equal(t, "PD cannot be reached: no server at "+p.address, ev.Cause.Text)
				require.Less(t, ev.Now, deadline)
				require.GreaterOrEqual(t, ev.Now, deadline.Add(-20*time.Millisecond))
				deadline = deadline.Add(time.Second)
			}
		}
	})
}

// Calls that arrive while a request is in flight share the next request. That request is sent early if the response is
// late.
func TestTimestampCallsAreBatched(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
		const calls = 100
		box := make(porttest.Mailbox, 2*calls)
		ask := func() {
			for range calls {
				r.client.Timestamp(r.clock.Now().Add(time.Minute), ports.Tok{}, box)
			}
		}
		p.silence()
		ask()
		time.Sleep(5 * time.Millisecond)
		p.resume()
		for range calls {
			require.Equal(t, ports.EventTimestamp, box.Next(t).Kind)
		}
		require.Equal(t, []uint32{1, 1, calls - 1}, p.batchSizes())

		p.silence()
		ask()
		time.Sleep(time.Second)
		ask()
		time.Sleep(time.Second)
		synctest.Wait()
		p.resume()
		for range 2 * calls {
			require.Equal(t, ports.EventTimestamp, box.Next(t).Kind)
		}
		sizes := p.batchSizes()[3:]
		require.Equal(t, []uint32{1, calls - 1, 1, calls - 1}, sizes)
	})
}

func TestCallThatJoinsABatchKeepsItsDeadline(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
		p.silence()
		defer p.resume()
		box := make(porttest.Mailbox, 4)
		for range 3 {
			r.client.Timestamp(r.clock.Now().Add(time.Minute), ports.Tok{}, box)
		}
		synctest.Wait()
		deadline := r.clock.Now().Add(2 * time.Millisecond)
		r.client.Timestamp(deadline, ports.Tok{}, box)
		ev := box.Next(t)
		require.Equal(t, ports.CauseTimeout, ev.Cause.Kind)
		require.Equal(t, deadline, ev.Now)
	})
}

// A response with the usual latency is not late, even on a slow network, so calls are still batched.
func TestBatchingAdaptsToSlowNetwork(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		p.do(func() { p.delay = 100 * time.Millisecond })
		for range 30 {
			require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
		}
		before := len(p.batchSizes())
		const calls = 50
		box := make(porttest.Mailbox, calls)
		for range calls {
			r.client.Timestamp(r.clock.Now().Add(time.Minute), ports.Tok{}, box)
			time.Sleep(10 * time.Millisecond)
		}
		for range calls {
			require.Equal(t, ports.EventTimestamp, box.Next(t).Kind)
		}
		require.LessOrEqual(t, len(p.batchSizes())-before, 6)
	})
}

func TestTimestampBatchSizeIsLimited(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		const calls = 25_000
		box := make(porttest.Mailbox, calls)
		p.silence()
		for range calls {
			r.client.Timestamp(r.clock.Now().Add(time.Minute), ports.Tok{}, box)
		}
		p.resume()
		seen := map[ports.Timestamp]bool{}
		for range calls {
			ev := box.Next(t)
			require.Equal(t, ports.EventTimestamp, ev.Kind)
			require.False(t, seen[ev.TS])
			seen[ev.TS] = true
		}
		for _, n := range p.batchSizes() {
			require.LessOrEqual(t, n, uint32(10_000))
		}
	})
}

// PD allocates old timestamps again. Calls fail until PD has passed the highest earlier timestamp.
func TestTimestampsNeverGoBackwards(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		newest := r.timestamp().TS
		back := func(ms int64) { p.do(func() { p.physical -= ms }) }
		for _, c := range []struct {
			ms    int64
			cause ports.CauseKind
			text  string
		}{{3_600_000, ports.CauseRejected, "1h0m0s"}, {100, ports.CauseMalformed, "100ms"}, {0, 0, ""}} {
			back(c.ms)
			if c.ms > 0 {
				for range 3 {
					ev := r.timestamp()
					require.Equal(t, ports.EventRefused, ev.Kind)
					require.Equal(t, c.cause, ev.Cause.Kind)
					require.Contains(t, ev.Cause.Text, c.text)
				}
			}
			back(-c.ms)
			ts := r.timestamp().TS
			require.Greater(t, ts, newest)
			newest = ts
		}
		// The check also applies to a new leader, on a new stream.
		p.do(func() { p.requestErr = status.Error(codes.Unavailable, "not leader") })
		box := r.requestAll(100 * time.Millisecond)
		for range cap(box) {
			require.Equal(t, ports.CauseConnection, box.Next(t).Cause.Kind)
		}
		p.do(func() { p.requestErr = nil })
		back(5000)
		require.Equal(t, ports.CauseRejected, r.timestamp().Cause.Kind)
	})
}

// If a response has the wrong number of timestamps, none of them is used.
func TestWrongTimestampCountIsRejected(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
		p.do(func() { p.extraCount = 1 })
		box := make(porttest.Mailbox, 1)
		r.client.Timestamp(r.clock.Now().Add(time.Second), ports.Tok{}, box)
		ev := box.Next(t)
		require.Equal(t, ports.CauseMalformed, ev.Cause.Kind, ev.Cause.Text)
		p.do(func() { p.extraCount = 0 })
		require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
	})
}

// Calls fail at once if a retry cannot help.
func TestRejectedTimestampsFailFast(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		p.do(func() { p.requestErr = status.Error(codes.PermissionDenied, "no right to read key 5345435245") })
		start := r.clock.Now()
		ev := r.timestamp()
		require.Equal(t, ports.CauseRejected, ev.Cause.Kind)
		require.Equal(t, "PD rejected the request: no right to read key ?", ev.Cause.Text)
		require.Less(t, r.clock.Now().Sub(start), time.Second)
	})
}

// timestampService is a fake server of PD's TSO service.
type timestampService struct {
	tsopb.UnimplementedTSOServer
	pd      *fakePD
	address string
	// keyspaces receives the keyspace of each request, unless the channel is full.
	keyspaces chan uint32
}

const group = 5

func (s *timestampService) FindGroupByKeyspaceID(
	context.Context, *tsopb.FindGroupByKeyspaceIDRequest,
) (*tsopb.FindGroupByKeyspaceIDResponse, error) {
	return &tsopb.FindGroupByKeyspaceIDResponse{
		Header: &tsopb.ResponseHeader{ClusterId: clusterID},
		KeyspaceGroup: &tsopb.KeyspaceGroup{Id: group, Members: []*tsopb.KeyspaceGroupMember{
			{Address: "http://" + s.address, IsPrimary: true},
		}},
	}, nil
}

func (s *timestampService) Tso(stream tsopb.TSO_TsoServer) error {
	for {
		req, err := stream.Recv()
		if err != nil {
			return err
		}
		h := req.GetHeader()
		if h.GetClusterId() != clusterID || h.GetKeyspaceGroupId() != group || h.GetCalleeId() != s.address {
			return status.Error(codes.FailedPrecondition, "mismatch")
		}
		select {
		case s.keyspaces <- h.GetKeyspaceId():
		default:
		}
		a, err := s.pd.allocate(int64(req.GetCount()))
		if err != nil {
			return err
		}
		err = stream.Send(&tsopb.TsoResponse{
			Header: &tsopb.ResponseHeader{ClusterId: clusterID, KeyspaceGroupId: group},
			Count:  a.Count, Timestamp: a.Timestamp,
		})
		if err != nil {
			return err
		}
	}
}

// The client uses the TSO service with its keyspace, and returns to the PD leader when PD leaves that service mode.
func TestClientFollowsTSOServiceMode(t *testing.T) {
	seven := ports.KeyspaceID(7)
	for name, keyspace := range map[string]*ports.KeyspaceID{"no keyspace": nil, "a keyspace": &seven} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, n *network) {
				p := n.pd(t)
				listener, address := n.listen()
				s := &timestampService{pd: p, address: address, keyspaces: make(chan uint32, 1)}
				server := grpc.NewServer()
				tsopb.RegisterTSOServer(server, s)
				go server.Serve(listener)
				t.Cleanup(server.Stop)
				p.do(func() { p.service = []string{"http://" + address} })
				r := &fixture{t: t, pd: p, clock: clock.New()}
				var err error
				r.client, err = pd.Open(t.Context(), pd.Config{
					Endpoints: []string{p.address}, Clock: r.clock, Keyspace: keyspace,
				}.WithDial(n.dial))
				require.NoError(t, err)
				t.Cleanup(func() {
					r.close()
					r.clock.Close()
				})
				first := r.timestamp()
				require.Equal(t, ports.EventTimestamp, first.Kind, first.Cause.Text)
				want := ports.NullKeyspace
				if keyspace != nil {
					want = *keyspace
				}
				require.EqualValues(t, want, <-s.keyspaces)
				require.EqualValues(t, group, first.KeyspaceGroup)
				require.True(t, r.client.HasTimestampService())

				p.do(func() { p.service = nil })
				time.Sleep(10 * time.Second)
				require.Greater(t, r.timestamp().TS, first.TS)
				server.Stop()
				last := r.timestamp()
				require.Equal(t, ports.EventTimestamp, last.Kind)
				require.Zero(t, last.KeyspaceGroup)
				require.False(t, r.client.HasTimestampService())
			})
		})
	}
}

// startTSOServers starts three TSO servers, of which the first serves requests. PD lists them after the URLs in others.
func (n *network) startTSOServers(t *testing.T, p *fakePD, others ...string) {
	urls := others
	var serving string
	for range 3 {
		listener, address := n.listen()
		if serving == "" {
			serving = address
		}
		server := grpc.NewServer()
		tsopb.RegisterTSOServer(server, &timestampService{pd: p, address: serving, keyspaces: make(chan uint32, 1)})
		go server.Serve(listener)
		t.Cleanup(server.Stop)
		urls = append(urls, "http://"+address)
	}
	p.do(func() { p.service = urls })
}

// Lost connections to the TSO service and to PD are replaced after three seconds.
func TestLostTSOConnectionsAreReplaced(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		n.startTSOServers(t, p)
		r := n.open(t, p)
		for range 4 {
			start := r.clock.Now()
			require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
			require.Less(t, r.clock.Now().Sub(start), 4*time.Second)
			n.blackhole()
		}
	})
}

// The first TSO server in PD's list is unreachable. The client uses the other servers.
func TestDeadTSOServerIsSkipped(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		n.startTSOServers(t, p, "http://gone:2379")
		r := n.open(t, p)
		start := r.clock.Now()
		require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
		require.Less(t, r.clock.Now().Sub(start), 4*time.Second)
	})
}

// lateClock delays its timers until released is closed, like an overloaded scheduler.
type lateClock struct {
	*clock.Clock
	released chan struct{}
}

// Arm implements [ports.Timers].
func (c lateClock) Arm(at ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.Clock.Arm(at, tok, sinkFunc(func(ev ports.Event) {
		<-c.released
		sink.Post(ev)
	}))
}

type sinkFunc func(ports.Event)

// Post implements [ports.Sink].
func (f sinkFunc) Post(ev ports.Event) { f(ev) }

// The timer fires between a response and the next request. The leader does not respond to that request. The call must
// get its timestamp from the new leader, long before its deadline.
func TestTimerIsRearmedForNextRequest(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		first, second := n.pair(t)
		clk := lateClock{clock.New(), make(chan struct{})}
		defer clk.Close()
		cfg := pd.Config{Endpoints: []string{first.address}, Clock: clk, Timeout: time.Second}
		client, err := pd.Open(t.Context(), cfg.WithDial(n.dial))
		require.NoError(t, err)
		defer client.Close()
		first.do(func() { first.delay = 20 * time.Millisecond })
		second.do(func() { second.physical++ })
		start := clk.Now()
		client.Timestamp(start.Add(time.Minute), ports.Tok{}, sinkFunc(func(ports.Event) {
			first.silence()
			for _, p := range []*fakePD{first, second} {
				p.do(func() { p.leader = second.address })
			}
			close(clk.released)
			time.Sleep(time.Millisecond) // the timer fires before the next request is sent
		}))
		synctest.Wait()
		box := make(porttest.Mailbox, 1)
		client.Timestamp(start.Add(time.Minute), ports.Tok{}, box)
		ev := <-box
		require.Less(t, ev.Now.Sub(start), 2*time.Second)
		require.Equal(t, ports.EventTimestamp, ev.Kind)
	})
}
