package grpc_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/internal/dial/dialtest"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// slowDialer delays new connections, and counts those that are open or being dialed.
type slowDialer struct {
	dialtest.Network
	// dial is the duration of a dial, and handshake the time until the server's first bytes.
	dial, handshake atomic.Int64
	open            atomic.Int32
	// clogged blocks all writes until the connection is closed.
	clogged atomic.Bool
}

func (d *slowDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	d.open.Add(1)
	dial.Sleep(ctx, time.Duration(d.dial.Load()))
	conn, err := d.Network.DialContext(ctx, network, address)
	if err != nil {
		d.open.Add(-1)
		return nil, err
	}
	c := &slowConn{Conn: conn, dialer: d, readableAt: time.Now().Add(time.Duration(d.handshake.Load()))}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	context.AfterFunc(c.ctx, func() { d.open.Add(-1) })
	return c, nil
}

type slowConn struct {
	net.Conn
	dialer     *slowDialer
	readableAt time.Time
	ctx        context.Context
	cancel     context.CancelFunc
}

func (c *slowConn) Read(b []byte) (int, error) {
	dial.Sleep(c.ctx, time.Until(c.readableAt))
	return c.Conn.Read(b)
}

func (c *slowConn) Write(b []byte) (int, error) {
	if c.dialer.clogged.Load() {
		<-c.ctx.Done()
	}
	return c.Conn.Write(b)
}

func (c *slowConn) Close() error {
	defer c.cancel()
	return c.Conn.Close()
}

// slowFixture is a network whose only store is behind a slowDialer.
type slowFixture struct {
	*fixture
	dialer *slowDialer
	store  *store
}

func withSlowDialer(t *testing.T, dial, handshake time.Duration, test func(t *testing.T, r slowFixture)) {
	synctest.Test(t, func(t *testing.T) {
		d := new(slowDialer)
		d.dial.Store(int64(dial))
		d.handshake.Store(int64(handshake))
		test(t, slowFixture{store: newMemoryStore(t, &d.Network), fixture: newFixture(t, grpc.Config{Dialer: d}), dialer: d})
	})
}

func (r slowFixture) probe() ports.Event {
	box := make(porttest.Mailbox, 1)
	r.network.Probe(r.store.endpoint(), r.clock.Now().Add(ports.SilenceLimit), ports.Tok{}, box)
	return box.Next(r.t)
}

// request and opaque use a link and a plain connection.
func (r slowFixture) request() ports.Event { return r.send(r.store.address, get("k"), time.Minute) }

func (r slowFixture) opaque() ports.Event {
	return r.send(r.store.address, &ports.OpaqueRequest{Of: ports.VerbOpaqueStore, Method: healthCheck}, time.Minute)
}

var connectionUsers = map[string]func(slowFixture) ports.Event{
	"request": slowFixture.request, "opaque request": slowFixture.opaque, "probe": slowFixture.probe,
}

func TestSlowConnectionServesLaterAttempts(t *testing.T) {
	const ms = time.Millisecond
	// Each setup has the duration of the dial and that of the handshake.
	setups := [][2]time.Duration{{1200 * ms}, {2300 * ms}, {9100 * ms}, {600 * ms, 600 * ms}, {0, 3100 * ms}}
	for name, attempt := range connectionUsers {
		t.Run(name, func(t *testing.T) {
			for _, setup := range setups {
				withSlowDialer(t, setup[0], setup[1], func(t *testing.T, r slowFixture) {
					began := time.Now()
					for attempt(r).Cause.Kind != ports.CauseNone {
						require.Less(t, time.Since(began), setup[0]+setup[1]+2*time.Second, "%v", setup)
						time.Sleep(50 * ms)
					}
					time.Sleep(2 * time.Second)
					began = time.Now()
					require.Zero(t, attempt(r).Cause)
					require.Zero(t, time.Since(began), "the connection is kept")

					r.store.hang()
					ev := attempt(r)
					require.NotZero(t, ev.Cause)
					require.LessOrEqual(t, time.Since(began), 2*ports.SilenceLimit+ports.SilenceLimit/4)
					r.store.resume()

					time.Sleep(2 * time.Minute)
					require.Zero(t, r.dialer.open.Load())
				})
			}
		})
	}
}

// The call's connection is established. Its silence causes a probe, whose own connection is not.
func TestSlowProbeDoesNotEndASilentCall(t *testing.T) {
	const ms = time.Millisecond
	for _, setup := range [][2]time.Duration{{1200 * ms}, {4300 * ms}, {600 * ms, 600 * ms}} {
		withSlowDialer(t, setup[0], setup[1], func(t *testing.T, r slowFixture) {
			// The calls keep their connection open until the connection of the first probes has been closed.
			for range 5 {
				r.opaque()
				time.Sleep(30 * time.Second)
			}
			call := func() ports.Event {
				request := &ports.OpaqueRequest{Of: ports.VerbOpaqueStore, Method: wire.Method(ports.VerbRawGet)}
				got := make(oneEvent, 1)
				r.network.Submit(r.store.endpoint(), &ports.Header{}, request, r.clock.Now().Add(time.Hour), ports.Tok{}, got)
				return <-got
			}
			r.store.do(func() { r.store.clogged, r.store.unaryErr = true, status.Error(codes.NotFound, "answered") })
			time.AfterFunc(20*time.Second, r.store.resume)
			require.Contains(t, call().Cause.Text, "answered", "%v", setup)

			for range 5 {
				require.Zero(t, r.opaque().Cause)
				time.Sleep(30 * time.Second)
			}
			r.dialer.dial.Store(int64(time.Hour))
			r.store.hang()
			began := time.Now()
			require.Equal(t, ports.CauseHung, call().Cause.Kind)
			require.LessOrEqual(t, time.Since(began), ports.ConnectLimit+3*ports.SilenceLimit)
		})
	}
}

func TestStoreThatNeverConnectsFailsOnTime(t *testing.T) {
	for name, attempt := range connectionUsers {
		t.Run(name, func(t *testing.T) {
			for _, setup := range [][2]time.Duration{{time.Hour, 0}, {0, time.Hour}} {
				withSlowDialer(t, setup[0], setup[1], func(t *testing.T, r slowFixture) {
					for range 15 {
						began := time.Now()
						require.NotZero(t, attempt(r).Cause)
						require.LessOrEqual(t, time.Since(began), 2*ports.SilenceLimit+ports.SilenceLimit/4)
						synctest.Wait()
						require.LessOrEqual(t, r.dialer.open.Load(), int32(3), "attempts do not pile up")
					}
					time.Sleep(ports.ConnectLimit + time.Second)
					require.Zero(t, r.dialer.open.Load())
				})
			}
		})
	}
}

func TestProbeTellsSlowConnectingFromAHungStore(t *testing.T) {
	withSlowDialer(t, time.Hour, 0, func(t *testing.T, r slowFixture) { require.True(t, r.probe().Connecting) })
	withSlowDialer(t, 0, time.Hour, func(t *testing.T, r slowFixture) {
		require.False(t, r.probe().Connecting, "a stopped process accepts connections")
	})
	withSlowDialer(t, 0, 0, func(t *testing.T, r slowFixture) {
		requireServed(t, r.request())
		r.dialer.dial.Store(int64(time.Hour))
		require.False(t, r.probe().Connecting, "the network drops the packets to a store that was quick")
		r.dialer.dial.Store(0)
		require.Zero(t, r.probe().Cause, "the stalled attempt does not delay the next one")
	})
}

func TestCloseDoesNotWaitForABlockedWrite(t *testing.T) {
	withSlowDialer(t, 0, 0, func(t *testing.T, r slowFixture) {
		requireServed(t, r.request())
		// Let a delayed reply to a ping leave first. It would wait for the blocked write's mutex, which stops virtual time.
		time.Sleep(time.Second)
		r.dialer.clogged.Store(true)
		require.NotZero(t, r.send(r.store.address, get("k"), 300*time.Millisecond).Cause)
		began := time.Now()
		r.network.Close()
		require.LessOrEqual(t, time.Since(began), 100*time.Millisecond)
	})
}
