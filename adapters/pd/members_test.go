package pd_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// requestAll requests a timestamp, a region and a safe point.
func (r *fixture) requestAll(deadline time.Duration) porttest.Mailbox {
	box := make(porttest.Mailbox, 3)
	at := r.clock.Now().Add(deadline)
	r.client.Timestamp(at, ports.Tok{}, box)
	r.client.Ask(&ports.Query{Kind: ports.QueryRegion}, at, ports.Tok{}, box)
	r.client.SafePoint(at, ports.Tok{}, box)
	return box
}

// requireServed asserts that all requests posting to box succeed.
func (r *fixture) requireServed(box porttest.Mailbox) {
	r.t.Helper()
	for range cap(box) {
		ev := box.Next(r.t)
		require.NotEqual(r.t, ports.EventRefused, ev.Kind, ev.Cause.Text)
	}
}

// Requests on a lost connection are resent over a new connection after three seconds.
func TestLostConnectionIsReplaced(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		r := n.open(t, n.pd(t))
		r.requireServed(r.requestAll(time.Minute))
		require.Equal(t, 1, n.connections())
		n.blackhole()
		lost := r.clock.Now()
		r.requireServed(r.requestAll(time.Minute))
		require.Greater(t, n.connections(), 1)
		require.Less(t, r.clock.Now().Sub(lost), 4*time.Second)
	})
}

// If PD refuses connections, the cause contains its address and the reason.
func TestStoppedPDIsReportedWithAddress(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		r.requireServed(r.requestAll(time.Minute))
		delete(n.listeners, p.address)
		p.stop()
		for box := r.requestAll(5 * time.Second); len(box) < cap(box); { // these requests may fail with the old connection
			time.Sleep(time.Second)
		}
		box := r.requestAll(5 * time.Second)
		for range cap(box) {
			ev := box.Next(t)
			require.Equal(t, ports.CauseConnection, ev.Cause.Kind, ev.Cause.Text)
			require.Equal(t, "PD cannot be reached: no server at "+p.address, ev.Cause.Text)
		}
	})
}

// A connection that is lost while no request is in flight is replaced before the next request.
func TestLostIdleConnectionIsReplaced(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		r := n.open(t, n.pd(t))
		r.requireServed(r.requestAll(time.Minute))
		n.blackhole()
		time.Sleep(20 * time.Second)
		start := r.clock.Now()
		r.requireServed(r.requestAll(time.Minute))
		require.Less(t, r.clock.Now().Sub(start), time.Second)
	})
}

// A lost connection is detected even if all deadlines are shorter than Config.Timeout.
func TestLostConnectionIsDetectedWithShortDeadlines(t *testing.T) {
	for name, ask := range map[string]func(*fixture, ports.Instant, ports.Sink){
		"timestamps": func(r *fixture, at ports.Instant, s ports.Sink) { r.client.Timestamp(at, ports.Tok{}, s) },
		"regions": func(r *fixture, at ports.Instant, s ports.Sink) {
			r.client.Ask(&ports.Query{Kind: ports.QueryRegion}, at, ports.Tok{}, s)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, n *network) {
				r := n.open(t, n.pd(t))
				box := make(porttest.Mailbox, 1)
				once := func(deadline time.Duration) ports.EventKind {
					ask(r, r.clock.Now().Add(deadline), box)
					return box.Next(t).Kind
				}
				require.NotEqual(t, ports.EventRefused, once(time.Minute))
				n.blackhole()
				lost := r.clock.Now()
				for once(20*time.Millisecond) == ports.EventRefused {
					require.Less(t, r.clock.Now().Sub(lost), 4*time.Second)
				}
				require.Greater(t, r.clock.Now().Sub(lost), time.Second)
			})
		})
	}
}

// The leader stops responding, and another member becomes the leader.
func TestFailoverFromUnresponsiveLeader(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		first, second := n.pair(t)
		r := n.open(t, first)
		r.requireServed(r.requestAll(time.Minute))
		first.do(func() { first.silent, first.silentMembers = true, true })
		second.do(func() { second.leader, second.physical = second.address, second.physical+1000 })
		stopped := r.clock.Now()
		r.requireServed(r.requestAll(time.Minute))
		require.Less(t, r.clock.Now().Sub(stopped), 5*time.Second)
		require.NotEmpty(t, second.batchSizes())
	})
}

// A member rejects a request because it has lost the leadership. The request is resent to the new leader.
func TestRequestsFollowLeaderTransfer(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		first, second := n.pair(t)
		r := n.open(t, first)
		r.requireServed(r.requestAll(time.Minute))
		for _, p := range []*fakePD{first, second} {
			p.do(func() { p.leader, p.physical = second.address, p.physical+1000 })
		}
		first.do(func() { first.requestErr = status.Error(codes.Unavailable, "not leader") })
		start := r.clock.Now()
		r.requireServed(r.requestAll(time.Minute))
		require.Less(t, r.clock.Now().Sub(start), 100*time.Millisecond)
	})
}

// A slow request does not close a connection on which other requests get responses.
func TestSlowRequestKeepsConnection(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		p.do(func() { p.slowStores = true })
		slow, quick := make(porttest.Mailbox, 1), make(porttest.Mailbox, 1)
		deadline := r.clock.Now().Add(10 * time.Second)
		r.client.Ask(&ports.Query{Kind: ports.QueryStores}, deadline, ports.Tok{}, slow)
		for r.clock.Now() < deadline {
			r.client.Timestamp(r.clock.Now().Add(time.Minute), ports.Tok{}, quick)
			require.Equal(t, ports.EventTimestamp, quick.Next(t).Kind)
			time.Sleep(time.Second)
		}
		require.Equal(t, ports.CauseTimeout, slow.Next(t).Cause.Kind)
		require.Equal(t, 1, n.connections())
	})
}

// Another cluster's PD takes over the address of the only member. Requests fail at once until the right PD is back.
func TestClusterMismatchFailsFast(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		r.requireServed(r.requestAll(time.Minute))
		p.do(func() { p.cluster = 99 })
		start := r.clock.Now()
		box := r.requestAll(time.Minute)
		for range cap(box) {
			ev := box.Next(t)
			require.Equal(t, ports.CauseOtherCluster, ev.Cause.Kind, ev.Cause.Text)
			require.Contains(t, ev.Cause.Text, "99")
		}
		require.Less(t, r.clock.Now().Sub(start), time.Second)
		p.do(func() { p.cluster = clusterID })
		r.requireServed(r.requestAll(time.Minute))
	})
}

// If one member belongs to another cluster and the second does not respond, the cause is retryable.
func TestPartialClusterMismatchIsRetryable(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		first, second := n.pair(t)
		r := n.open(t, first)
		r.requireServed(r.requestAll(time.Minute))
		first.do(func() { first.cluster = 99 })
		second.do(func() { second.silentMembers, second.silent = true, true })
		ev := r.query(ports.Query{Kind: ports.QueryRegion}, time.Minute)
		require.Equal(t, ports.CauseConnection, ev.Cause.Kind, ev.Cause.Text)
	})
}

func TestOpenRejectsEndpointsOfTwoClusters(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		first, second := n.pd(t), n.pd(t)
		second.do(func() { second.cluster = 99 })
		c := clock.New()
		defer c.Close()
		began := c.Now()
		_, err := pd.Open(t.Context(), pd.Config{
			Endpoints: []string{first.address, second.address}, Clock: c,
		}.WithDial(n.dial))
		require.ErrorContains(t, err, "different clusters")
		require.Less(t, c.Now().Sub(began), time.Second)
	})
}

// If the first request on a new stream gets no response, the client refreshes the leader after three seconds, even if
// the only waiting call has a long deadline.
func TestUnresponsiveNewStreamTimesOut(t *testing.T) {
	for name, served := range map[string]bool{"first stream": false, "later stream": true} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, n *network) {
				first, second := n.pair(t)
				r := n.open(t, first)
				if served {
					require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
					first.do(func() { first.requestErr = status.Error(codes.Unavailable, "not ready") })
					time.AfterFunc(time.Second, func() { first.do(func() { first.silent, first.requestErr = true, nil }) })
				} else {
					first.silence()
				}
				time.AfterFunc(2*time.Second, func() {
					for _, p := range []*fakePD{first, second} {
						p.do(func() { p.leader, p.physical = second.address, p.physical+1000 })
					}
				})
				start := r.clock.Now()
				ev := r.timestamp()
				require.Equal(t, ports.EventTimestamp, ev.Kind, ev.Cause.Text)
				require.Less(t, r.clock.Now().Sub(start), 5*time.Second)
			})
		})
	}
}

// The leader's name leads to a follower, which responds to everything but denies that it leads.
func TestServerThatDeniesItsRoleIsDialledAgainWithBackoff(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		p.do(func() { p.requestErr = status.Error(codes.Unavailable, "not leader") })
		r.requestAll(time.Minute)
		time.Sleep(900 * time.Millisecond)
		require.Equal(t, 1, n.connections(), "a short election costs no connection")
		time.Sleep(13 * time.Second)
		require.Equal(t, 5, n.connections(), "the waits are 1, 2, 4 and 4 s")
	})
}

// A new leader serves other requests before it allocates timestamps.
func TestRedialLetsRequestsInFlightFinish(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		p.do(func() { p.slowStores = true })
		slow, deadline := make(porttest.Mailbox, 1), r.clock.Now().Add(time.Minute)
		r.client.Ask(&ports.Query{Kind: ports.QueryStores}, deadline, ports.Tok{}, slow)
		time.Sleep(time.Millisecond)
		p.do(func() { p.requestErr = status.Error(codes.Unavailable, "not leader") }) // fails a resent request, too
		r.client.Timestamp(deadline, ports.Tok{}, make(porttest.Mailbox, 1))
		time.Sleep(2500 * time.Millisecond)
		require.Equal(t, 2, n.connections())
		p.do(func() { p.slowStores = false })
		ev := slow.Next(t)
		require.Equal(t, ports.EventPlaced, ev.Kind, ev.Cause.Text)
		synctest.Wait()
		_, err := n.conns[0].Write(nil)
		require.Error(t, err, "the old connection ends with its last request")
	})
}
