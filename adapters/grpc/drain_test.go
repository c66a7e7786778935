package grpc_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	rpc "google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// drain makes the rig's store send a GOAWAY, and returns the server that gets the new connections for its address.
func (r *laneRig) drain() (successor *store) {
	successor = newMemoryStore(r.t, &r.dialer.Network)
	r.dialer.redirect.Store(&successor.address)
	go r.store.server.GracefulStop()
	synctest.Wait()
	return successor
}

// requireServedBy sends a request to the rig's address, and requires that s executes it.
func (r *laneRig) requireServedBy(s *store) {
	r.t.Helper()
	var before, after int
	s.do(func() { before = s.requests })
	requireServed(r.t, r.send(r.store.address, get("absent"), time.Second))
	s.do(func() { after = s.requests })
	require.Equal(r.t, before+1, after, "requests that the server has executed")
}

func requireReplies(t *testing.T, box porttest.Mailbox) {
	t.Helper()
	for range cap(box) {
		ev := box.Next(t)
		require.Equal(t, ports.EventReply, ev.Kind, "%v", ev.Cause)
	}
}

func TestRequestsMoveAfterGoAwayAndThoseInFlightAreAnswered(t *testing.T) {
	for name, cfg := range map[string]grpc.Config{
		"default": {}, "one connection": {Connections: 1}, "no frame edits": {NoFrameEdits: true},
	} {
		t.Run(name, func(t *testing.T) {
			withLanes(t, cfg, func(t *testing.T, r *laneRig) {
				r.store.hang()
				batched := r.start(3, get("absent"), time.Minute)
				unary := r.start(1, &ports.RawGetKeyTTLRequest{}, time.Minute)
				successor := r.drain()
				<-time.After(400 * time.Millisecond) // virtual time
				r.requireServedBy(successor)
				require.EqualValues(t, 2, r.dialer.open.Load())

				r.store.resume()
				requireReplies(t, batched)
				requireReplies(t, unary)
				<-time.After(200 * time.Millisecond)
				require.EqualValues(t, 1, r.dialer.open.Load())
				require.EqualValues(t, 2, r.dialer.dialed.Load())
			})
		})
	}
}

func TestDrainingConnectionServesUntilItsSuccessorResponds(t *testing.T) {
	for name, obstruct := range map[string]func(*laneRig, *store){
		"refused": func(r *laneRig, _ *store) { r.dialer.refusing.Store(true) },
		"silent":  func(_ *laneRig, successor *store) { successor.hang() },
	} {
		t.Run(name, func(t *testing.T) {
			withLanes(t, grpc.Config{}, func(t *testing.T, r *laneRig) {
				successor := r.drain()
				obstruct(r, successor)
				for range 40 {
					<-time.After(250 * time.Millisecond) // virtual time
					r.requireServedBy(r.store)
					require.LessOrEqual(t, r.dialer.open.Load(), int64(2))
				}
				require.Less(t, r.dialer.dialed.Load(), int64(30), "the attempts back off")

				r.dialer.refusing.Store(false)
				successor.resume()
				<-time.After(1100 * time.Millisecond)
				r.requireServedBy(successor)
				require.EqualValues(t, 1, r.dialer.open.Load())
			})
		})
	}
}

// The store reads nothing more after its first request, so most of the requests stay in the client's queue.
func TestUnsentRequestsMoveAfterGoAway(t *testing.T) {
	withLanes(t, grpc.Config{Connections: 1}, func(t *testing.T, r *laneRig) {
		r.store.hang()
		box := r.start(8, largePut(), time.Minute)
		successor := r.drain()
		<-time.After(400 * time.Millisecond) // virtual time
		successor.do(func() { require.Positive(t, successor.requests) })
		r.store.resume()
		requireReplies(t, box)
		require.Equal(t, 1+8, r.store.requests+successor.requests, "each request is executed once")
	}, rpc.StaticStreamWindowSize(64<<10))
}

func TestRequestOnAReplacedConnectionStillEnds(t *testing.T) {
	forget := func(r *laneRig) { r.network.Forget(r.store.endpoint()) }
	for name, c := range map[string]struct {
		timeout time.Duration
		end     func(*laneRig)
		cause   ports.CauseKind
	}{
		"deadline": {400 * time.Millisecond, func(*laneRig) {}, ports.CauseTimeout},
		"silence":  {time.Minute, func(*laneRig) {}, ports.CauseConnection},
		"Forget":   {400 * time.Millisecond, forget, ports.CauseConnection},
		"Close":    {time.Minute, func(r *laneRig) { r.network.Close() }, ports.CauseClosed},
	} {
		t.Run(name, func(t *testing.T) {
			withLanes(t, grpc.Config{}, func(t *testing.T, r *laneRig) {
				r.store.hang()
				box := r.start(1, get("absent"), c.timeout)
				successor := r.drain()
				<-time.After(200 * time.Millisecond) // virtual time
				r.requireServedBy(successor)
				c.end(r)
				requireFailed(t, box.Next(t), ports.EventLost, c.cause)
				<-time.After(200 * time.Millisecond)
				require.True(t, r.dialer.first.Load().closed.Load(), "the replaced connection is closed")
			})
		})
	}
}

// A proxy limits the age of its connections. Every lane is replaced again and again, on forwarded paths too.
func TestConnectionsOfLimitedAgeFailNoRequest(t *testing.T) {
	age := keepalive.ServerParameters{MaxConnectionAge: time.Second, MaxConnectionAgeGrace: 500 * time.Millisecond}
	rounds := 20
	if testing.Short() {
		rounds = 12 // two ages
	}
	for name, forwarded := range map[string]bool{"direct": false, "forwarded": true} {
		t.Run(name, func(t *testing.T) {
			withLanes(t, grpc.Config{}, func(t *testing.T, r *laneRig) {
				hdr := header
				if forwarded {
					hdr.Via = r.store.endpoint()
				}
				for range rounds {
					r.store.hang()
					box := make(porttest.Mailbox, 300) // more than one lane takes
					for range cap(box) {
						r.network.Submit(r.store.endpoint(), &hdr, get("absent"), ports.Never, ports.Tok{}, box)
					}
					<-time.After(200 * time.Millisecond) // virtual time
					r.store.resume()
					requireReplies(t, box)
					synctest.Wait() // the store responds to a successor's ping before it hangs again
				}
				<-time.After(62 * time.Second)
				require.Zero(t, r.dialer.open.Load(), "replacements do not keep an idle connection open")
			}, rpc.KeepaliveParams(age))
		})
	}
}

func TestGoAwayOnEveryNewConnectionCausesNoFloodOfDials(t *testing.T) {
	age := keepalive.ServerParameters{MaxConnectionAge: time.Millisecond}
	withLanes(t, grpc.Config{}, func(t *testing.T, r *laneRig) {
		<-time.After(time.Second) // virtual time
		r.requireServedBy(r.store)
		require.LessOrEqual(t, r.dialer.dialed.Load(), int64(11))
	}, rpc.KeepaliveParams(age))
}
