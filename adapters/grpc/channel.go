package grpc

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports"
)

// Until a connection is established, a store that is slow to connect looks like a store that hangs. Requests and probes
// therefore time out as usual, but their connection attempt continues for up to ports.ConnectLimit. Meanwhile the
// channel is "parked": the network keeps it for the next caller of acquire with the same path and purpose.
//
//	acquire ──▶ in use ──release──▶ closed
//	             ▲  │ release while connecting
//	     acquire │  ▼
//	            parked ──failure, connect limit, idle timeout──▶ closed
//
// If a probe succeeds on a channel that was parked before, it parks the established channel again, so that later probes
// of the slow store need not connect. Nothing verifies a parked channel, so it is dialled again after each
// unverifiedTimeout.

// purpose is the kind of traffic that a channel carries.
type purpose uint8

const (
	forLink purpose = iota
	forPlain
	forProbes
	forFeeds
)

// channelKey identifies the channels that can replace each other.
type channelKey struct {
	path
	purpose purpose
}

// channel is a gRPC client connection, which connects on first use. The operating system resolves the address on each
// attempt.
type channel struct {
	*grpc.ClientConn
	key       channelKey
	createdAt ports.Instant
	// progress counts the data received on the first stream. link, if set, is notified of each write to the socket, and
	// of a GOAWAY. gotGoAway records a GOAWAY for a link that is set later.
	progress  readProgress
	link      atomic.Pointer[link]
	gotGoAway atomic.Bool
	// steppedAt is when the last step of connecting ended: the dial, or the TLS handshake. It is 0 during the dial.
	steppedAt atomic.Int64
	// used is set once a stream has been opened, and lost once the socket of that stream was seen to take no more.
	used, lost atomic.Bool
	// slow is set once the channel has been parked. unpark stops the goroutine that runs expireParked for the channel.
	slow   bool
	unpark context.CancelFunc
	// idle is how long the parked channels that this one replaces were unused.
	idle time.Duration
}

// channels holds the parked channels, and records which addresses are quick to dial.
type channels struct {
	mu     sync.Mutex
	parked map[channelKey]*channel
	// quickDial holds the addresses whose last successful dial took less than stallAfter.
	quickDial map[string]bool
}

// stallAfter is the time after which a step of connecting counts as stalled. It is shorter than a probe, so that one
// probe recognizes a stopped process, whose kernel still accepts connections.
const stallAfter = ports.SilenceLimit * 3 / 4

// acquire returns a channel for a path and purpose: the parked channel if that is established or still making progress
// in connecting, and otherwise a new one. The caller must release the channel. acquire fails if the address is
// malformed.
func (n *Network) acquire(p path, purpose purpose) (*channel, error) {
	key := channelKey{p, purpose}
	n.channels.mu.Lock()
	if c := n.channels.parked[key]; c != nil && (c.GetState() == connectivity.Ready || n.advancingLocked(c)) {
		delete(n.channels.parked, key)
		c.unpark()
		c.idle = 0
		n.channels.mu.Unlock()
		return c, nil
	}
	n.channels.mu.Unlock()
	c := &channel{key: key, createdAt: n.clock.Now()}
	security, options := n.security, slices.Clip(n.options)
	switch purpose {
	case forLink:
		security = dial.WrapConns(security, c.track)
	case forPlain, forFeeds:
		options = append(options, grpc.WithInitialWindowSize(streamWindow))
	case forProbes:
	}
	var err error
	c.ClientConn, err = grpc.NewClient("passthrough:///"+p.address(),
		append(options, grpc.WithTransportCredentials(timedCredentials{security, n, c}))...)
	return c, err
}

// openStream opens a stream with the package's codec.
func (c *channel) openStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	c.checkSocket()
	stream, err := c.NewStream(ctx, desc, method, append(opts, grpc.ForceCodecV2(codec{}))...)
	if err == nil {
		c.markUsed(ctx)
	}
	return stream, err
}

// markUsed records that a stream has been opened. gRPC admits the first stream just before it reports Ready, so
// markUsed waits for that report. Otherwise checkSocket could take the new socket for lost.
func (c *channel) markUsed(ctx context.Context) {
	if !c.used.Load() {
		c.WaitForStateChange(ctx, connectivity.Connecting)
		c.used.Store(true)
	}
}

// checkSocket reports whether new streams still use the socket of the first. After a GOAWAY, gRPC dials again for new
// streams while the old ones continue, so their responses say nothing about the new socket.
func (c *channel) checkSocket() bool {
	if c.used.Load() && c.GetState() != connectivity.Ready {
		c.lost.Store(true)
	}
	return !c.lost.Load()
}

// track wraps a link's network connection, so that its reads update c.progress, and c.link learns of its writes and of
// a GOAWAY.
func (c *channel) track(conn net.Conn) net.Conn {
	return &trackedConn{Conn: conn, progress: &c.progress, onWrite: c.onWrite, onGoAway: c.onGoAway}
}

func (c *channel) onWrite() {
	if l := c.link.Load(); l != nil {
		l.onWritten()
	}
}

func (c *channel) onGoAway() {
	c.gotGoAway.Store(true)
	if l := c.link.Load(); l != nil {
		l.onGoAway()
	}
}

// advancing reports whether a channel's connection attempt may be slow rather than stalled. That is the case if its
// dial or TLS handshake has ended within stallAfter, or if it is still dialling an address that is not in quickDial. An
// attempt that has failed or has reached ports.ConnectLimit is not advancing.
func (n *Network) advancing(c *channel) bool {
	n.channels.mu.Lock()
	defer n.channels.mu.Unlock()
	return n.advancingLocked(c)
}

func (n *Network) advancingLocked(c *channel) bool {
	now, steppedAt, state := n.clock.Now(), ports.Instant(c.steppedAt.Load()), c.GetState()
	switch {
	case state != connectivity.Connecting && state != connectivity.Ready, now.Sub(c.createdAt) >= ports.ConnectLimit:
		return false
	case steppedAt == 0:
		return !n.channels.quickDial[c.key.address()]
	}
	return now.Sub(steppedAt) < stallAfter
}

// release ends the caller's use of a channel. It parks the channel if it is connecting for the first time, or if it is
// established and keep is set. Otherwise it closes the channel.
func (n *Network) release(c *channel, keep bool) {
	c.link.Store(nil)
	if state := c.GetState(); c.used.Load() || state != connectivity.Connecting && (!keep || state != connectivity.Ready) {
		_ = c.Close() // fails only if it is closed twice
		return
	}
	ctx, unpark := context.WithCancel(n.ctx)
	if loser := n.park(c, unpark); loser != nil {
		_ = loser.Close()
	}
	if !n.start(func() { n.expireParked(ctx, c) }) {
		n.expireParked(ctx, c) // returns at once, because the network is being closed
	}
}

// park parks c. If a channel with the same key is already parked, only one of the two stays, and park returns the other
// for the caller to close. An established channel is preferred, and otherwise the older one.
func (n *Network) park(c *channel, unpark context.CancelFunc) (loser *channel) {
	n.channels.mu.Lock()
	defer n.channels.mu.Unlock()
	c.slow, c.unpark = true, unpark
	if loser = n.channels.parked[c.key]; loser != nil {
		if c.GetState() != connectivity.Ready && (loser.GetState() == connectivity.Ready || loser.createdAt < c.createdAt) {
			c, loser = loser, c
		}
		loser.unpark()
	}
	n.channels.parked[c.key] = c
	return loser
}

// expireParked closes a parked channel when it fails, does not connect in time or stays idle, or when the network is
// closed.
func (n *Network) expireParked(parked context.Context, c *channel) {
	connecting, cancel := context.WithTimeout(parked, c.createdAt.Add(ports.ConnectLimit).Sub(n.clock.Now()))
	defer cancel()
	if c.WaitForStateChange(connecting, connectivity.Connecting) {
		idle, cancel := context.WithTimeout(parked, n.unverifiedTimeout())
		defer cancel()
		c.WaitForStateChange(idle, connectivity.Ready)
	}
	n.channels.mu.Lock()
	// If the context parked was cancelled while the network is open, this goroutine is no longer responsible for the
	// channel: another caller has acquired it, and may have parked it again.
	expired := n.channels.parked[c.key] == c && (parked.Err() == nil || n.ctx.Err() != nil)
	if expired {
		delete(n.channels.parked, c.key)
		c.unpark()
	}
	n.channels.mu.Unlock()
	if !expired {
		return
	}
	established := c.GetState() == connectivity.Ready
	_ = c.Close()
	if idle := c.idle + n.unverifiedTimeout(); established && idle < n.idleTimeout && n.ctx.Err() == nil {
		n.parkReplacement(c.key, idle)
	}
}

// parkReplacement dials and parks a new channel, in place of one that may have fallen silent or lead to a wrong server.
func (n *Network) parkReplacement(key channelKey, idle time.Duration) {
	c, err := n.acquire(key.path, key.purpose)
	if err != nil {
		return
	}
	c.idle = idle
	c.Connect()
	ctx, cancel := context.WithTimeout(n.ctx, stallAfter)
	defer cancel()
	c.WaitForStateChange(ctx, connectivity.Idle)
	n.release(c, true)
}

// forgetChannels closes the parked channels to and through an endpoint.
func (n *Network) forgetChannels(to ports.Endpoint) {
	var forgotten []*channel
	n.channels.mu.Lock()
	delete(n.channels.quickDial, to.Address)
	for key, c := range n.channels.parked {
		if key.includes(to) {
			delete(n.channels.parked, key)
			c.unpark()
			forgotten = append(forgotten, c)
		}
	}
	n.channels.mu.Unlock()
	for _, c := range forgotten {
		_ = c.Close()
	}
}

// timedCredentials record when a channel's dial and TLS handshake end, and whether the dial was quick.
type timedCredentials struct {
	credentials.TransportCredentials
	network *Network
	channel *channel
}

// ClientHandshake implements credentials.TransportCredentials.
func (t timedCredentials) ClientHandshake(
	ctx context.Context, authority string, conn net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	n, c := t.network, t.channel
	if now := n.clock.Now(); c.steppedAt.Swap(int64(now)) == 0 {
		n.channels.mu.Lock()
		n.channels.quickDial[c.key.address()] = now.Sub(c.createdAt) < stallAfter
		n.channels.mu.Unlock()
	}
	defer func() { c.steppedAt.Store(int64(n.clock.Now())) }()
	return t.TransportCredentials.ClientHandshake(ctx, authority, conn)
}

// Clone implements credentials.TransportCredentials.
func (t timedCredentials) Clone() credentials.TransportCredentials {
	t.TransportCredentials = t.TransportCredentials.Clone()
	return t
}
