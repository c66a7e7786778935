package grpc_test

import (
	"context"
	"fmt"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/internal/dial/dialtest"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// pauseFixture is a Network with a clock that simulates process pauses. Its store withholds responses until resume is
// called, as if they were waiting unread in the socket.
type pauseFixture struct {
	dialtest.Network
	clock   *dialtest.Clock
	network *grpc.Network
	store   *store
	box     porttest.Mailbox
}

func withPauses(t *testing.T, test func(t *testing.T, r *pauseFixture)) {
	synctest.Test(t, func(t *testing.T) {
		r := &pauseFixture{clock: dialtest.NewClock(), box: make(porttest.Mailbox, 1)}
		r.store = newMemoryStore(t, &r.Network)
		r.network = grpc.New(grpc.Config{ClusterID: 1, Clock: r.clock, Dialer: r})
		defer r.network.Close()
		r.store.hang()
		test(t, r)
	})
}

const connectTime = 10 * time.Millisecond

// DialContext implements [grpc.Dialer].
func (r *pauseFixture) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	time.Sleep(connectTime)
	return r.Network.DialContext(ctx, network, address)
}

func (r *pauseFixture) submit(req ports.Request, deadline time.Duration) {
	r.network.Submit(r.store.endpoint(), &header, req, r.clock.Now().Add(deadline), ports.Tok{}, r.box)
}

// run advances running time by total, with a 5 s process pause after each slice.
func (r *pauseFixture) run(total, slice time.Duration) {
	for range total / slice {
		time.Sleep(slice)
		r.clock.Pause(5 * time.Second)
		synctest.Wait()
	}
}

func TestProcessPausesDoNotFailRequests(t *testing.T) {
	for _, req := range []ports.Request{get("k"), &ports.RawGetKeyTTLRequest{Key: []byte("k")}} {
		for name, c := range map[string]struct{ deadline, total, slice time.Duration }{
			"while connecting":    {time.Hour, connectTime / 2, connectTime / 2},
			"before the ping":     {time.Hour, 200 * time.Millisecond, 200 * time.Millisecond},
			"after the ping":      {time.Hour, 700 * time.Millisecond, 700 * time.Millisecond},
			"during the probe":    {time.Hour, 1200 * time.Millisecond, 1200 * time.Millisecond},
			"again and again":     {time.Hour, 160 * time.Millisecond, 20 * time.Millisecond},
			"beyond the deadline": {2 * time.Second, 200 * time.Millisecond, 200 * time.Millisecond},
		} {
			t.Run(fmt.Sprintf("%T/%s", req, name), func(t *testing.T) {
				withPauses(t, func(t *testing.T, r *pauseFixture) {
					r.submit(req, c.deadline)
					r.run(c.total, c.slice)
					time.Sleep(300 * time.Millisecond)
					r.store.resume()
					ev := r.box.Next(t)
					require.Equal(t, ports.EventReply, ev.Kind, ev.Cause.Text)
				})
			})
		}
	}
}

func TestPauseDoesNotFailAProbe(t *testing.T) {
	withPauses(t, func(t *testing.T, r *pauseFixture) {
		r.network.Probe(r.store.endpoint(), r.clock.Now().Add(time.Second), ports.Tok{}, r.box)
		r.run(100*time.Millisecond, 100*time.Millisecond)
		time.Sleep(300 * time.Millisecond)
		r.store.resume()
		require.Zero(t, r.box.Next(t).Cause)
	})
}

// Even with frequent process pauses, a hung store is detected, and a request is Lost soon after its deadline.
func TestSilenceCountsBetweenPauses(t *testing.T) {
	for deadline, c := range map[time.Duration]struct {
		runs  time.Duration
		cause ports.CauseKind
	}{
		time.Hour:       {2 * ports.SilenceLimit, ports.CauseHung},
		2 * time.Second: {ports.SilenceLimit, ports.CauseTimeout},
	} {
		withPauses(t, func(t *testing.T, r *pauseFixture) {
			r.submit(get("k"), deadline)
			r.run(c.runs, 50*time.Millisecond)
			require.Len(t, r.box, 1)
			requireFailed(t, <-r.box, ports.EventLost, c.cause)
		})
	}
}
