package pd_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/internal/dial/dialtest"
)

// network connects clients and PDs in memory, so that tests run in virtual time. It can drop the data of connections
// without closing them.
type network struct {
	mu        sync.Mutex
	listeners map[string]*dialtest.Listener
	conns     []*conn
	// acceptDelay is how long servers take to accept a connection.
	acceptDelay time.Duration
}

// inVirtualTime runs a test with an in-memory network, in virtual time.
func inVirtualTime(t *testing.T, test func(t *testing.T, n *network)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, &network{listeners: map[string]*dialtest.Listener{}}) })
}

// listen returns a listener and its address.
func (n *network) listen() (net.Listener, string) {
	listener := dialtest.NewListener(&net.TCPAddr{}, 64<<10)
	n.mu.Lock()
	defer n.mu.Unlock()
	address := fmt.Sprintf("server-%d:2379", len(n.listeners))
	n.listeners[address] = listener
	return listener, address
}

// pd starts a PD.
func (n *network) pd(t *testing.T) *fakePD {
	listener, address := n.listen()
	return startPD(t, listener, address)
}

// pair starts the two members of a PD. The first is the leader.
func (n *network) pair(t *testing.T) (first, second *fakePD) {
	first, second = n.pd(t), n.pd(t)
	for _, p := range []*fakePD{first, second} {
		p.do(func() { p.allMembers, p.leader = []string{first.address, second.address}, first.address })
	}
	return first, second
}

// open opens a client of a PD.
func (n *network) open(t *testing.T, p *fakePD) *fixture {
	r := &fixture{t: t, pd: p, clock: clock.New()}
	var err error
	r.client, err = pd.Open(t.Context(), pd.Config{Endpoints: []string{p.address}, Clock: r.clock}.WithDial(n.dial))
	require.NoError(t, err)
	t.Cleanup(func() {
		p.resume()
		r.close()
		r.clock.Close()
	})
	return r
}

func (n *network) dial(ctx context.Context, address string) (net.Conn, error) {
	n.mu.Lock()
	listener, delay := n.listeners[address], n.acceptDelay
	n.mu.Unlock()
	if !dial.Sleep(ctx, delay) {
		return nil, ctx.Err()
	}
	if listener == nil {
		return nil, fmt.Errorf("no server at %s", address)
	}
	raw, err := listener.DialContext(ctx)
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: raw}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns = append(n.conns, c)
	return c, nil
}

// noDial returns a dial function for clients that must not make any connection.
func noDial(t *testing.T) func(context.Context, string) (net.Conn, error) {
	return func(_ context.Context, address string) (net.Conn, error) {
		t.Errorf("unexpected connection to %s", address)
		return nil, errors.New("no network")
	}
}

// connections returns how many connections were made.
func (n *network) connections() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.conns)
}

// blackhole silently discards all further data on the existing connections, like a firewall that has lost its state.
func (n *network) blackhole() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.conns {
		c.lost.Store(true)
	}
}

// conn is the client's end of a connection.
type conn struct {
	net.Conn
	lost atomic.Bool
}

// Read implements net.Conn.
func (c *conn) Read(to []byte) (int, error) {
	for {
		n, err := c.Conn.Read(to)
		if err != nil || !c.lost.Load() {
			return n, err
		}
	}
}

// Write implements net.Conn.
func (c *conn) Write(data []byte) (int, error) {
	if c.lost.Load() {
		return len(data), nil
	}
	return c.Conn.Write(data)
}
