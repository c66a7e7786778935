package pd_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// quorum is a PD whose first member leads until it hangs. PD's client library asks that member first.
type quorum struct {
	members []*fakePD
	// serving is the member that allocates timestamps.
	serving atomic.Pointer[fakePD]
	// relayed counts the open streams that followers pass on.
	relayed atomic.Int32
}

func newQuorum(t *testing.T, n *network, size int) *quorum {
	q := new(quorum)
	var addresses []string
	for range size {
		listener, address := n.listen()
		q.members = append(q.members, startPD(t, listener, address, grpc.StreamInterceptor(q.onStream)))
		addresses = append(addresses, address)
	}
	for _, p := range q.members {
		p.do(func() { p.allMembers, p.leader, p.silentMembers = addresses, addresses[0], true })
	}
	q.serving.Store(q.members[0])
	return q
}

// onStream serves a timestamp stream, or passes it on to the member that the client names.
func (q *quorum) onStream(
	server any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, serve grpc.StreamHandler,
) error {
	p := server.(*fakePD)
	p.do(func() { _ = p.admit() }) // blocks while the member hangs
	if hosts := metadata.ValueFromIncomingContext(stream.Context(), "pd-forwarded-host"); len(hosts) > 0 {
		p = q.members[slices.IndexFunc(q.members, func(p *fakePD) bool { return "http://"+p.address == hosts[0] })]
		q.relayed.Add(1)
		context.AfterFunc(stream.Context(), func() { q.relayed.Add(-1) })
	}
	if p != q.serving.Load() {
		return errNotLeader
	}
	return serve(p, stream)
}

// failOver makes the leader hang. In the second before the election, the other members name no leader. They then name
// the last member, which begins to serve when startup has passed.
func (q *quorum) failOver(election, startup time.Duration) {
	successor := q.members[len(q.members)-1]
	successor.do(func() { successor.physical++ })
	name := func(leader string) {
		for _, p := range q.members[1:] {
			p.do(func() { p.leader = leader })
		}
	}
	q.members[0].silence()
	time.AfterFunc(election-time.Second, func() { name("") })
	time.AfterFunc(election, func() { name(successor.address) })
	time.AfterFunc(election+startup, func() { q.serving.Store(successor) })
}

// The elections fall into every phase of the client's timeouts and backoffs.
func TestTimestampsResumeWithinASecondAfterAHungLeader(t *testing.T) {
	step := 1
	if testing.Short() {
		step = 5 // five cases, with every size, proxy setting and startup time
	}
	for i := 0; i < 24; i += step {
		proxy, size := i%2 == 0, 2+i/2%2
		election, startup := 1100*time.Millisecond+time.Duration(i)*610*time.Millisecond, time.Duration(i%3)*2*time.Second
		t.Run(fmt.Sprint(size, " members, proxy ", proxy, ", ", election, "+", startup), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, n *network) {
				q := newQuorum(t, n, size)
				db, err := tikvx.Open(t.Context(), []string{q.members[0].address}, tikvx.WithDialer(n.dial),
					tikvx.WithPD(tikvx.PDOptions{TimestampProxy: proxy}))
				require.NoError(t, err)
				defer db.Close(t.Context())
				wait := func() time.Duration {
					began := time.Now()
					_, err := db.Timestamp(t.Context())
					require.NoError(t, err)
					return time.Since(began)
				}
				wait()
				q.failOver(election, startup)
				require.Less(t, wait()-election-startup, time.Second)

				// The hung member is now a follower, and must not become the proxy.
				for range 50 {
					time.Sleep(time.Second)
					require.Zero(t, wait())
				}
				require.Equal(t, proxy && size > 2, q.relayed.Load() > 0)
			})
		})
	}
}

func TestWaitingRequestsMoveToTheNewLeader(t *testing.T) {
	for election := 1100 * time.Millisecond; election < 2900*time.Millisecond; election += 330 * time.Millisecond {
		inVirtualTime(t, func(t *testing.T, n *network) {
			q := newQuorum(t, n, 3)
			r := n.open(t, q.members[0])
			q.failOver(election, 0)
			began, box := r.clock.Now(), make(porttest.Mailbox, 1)
			r.client.Ask(&ports.Query{Kind: ports.QueryRegion}, began.Add(time.Minute), ports.Tok{}, box)
			ev := box.Next(t)
			require.Equal(t, ports.EventPlaced, ev.Kind, ev.Cause.Text)
			require.Less(t, ev.Now.Sub(began)-election, time.Second)
		})
	}
}
