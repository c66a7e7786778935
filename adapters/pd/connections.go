package pd

import (
	"context"
	"math"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tsopb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports"
)

// Keepalive settings, equal to client-go's. PD closes a connection that is pinged more often than every 5 s, or that is
// pinged without an open stream.
const (
	keepaliveTime    = 10 * time.Second
	keepaliveTimeout = 3 * time.Second
)

// connections holds the gRPC connections to PD's members or to the TSO service's servers. A connection is created as
// soon as a response names its server, so that PD's client library never dials. The library would allow only 1 to 3 s
// for connecting, and would keep using the CA certificates that were read when the client was opened.
type connections struct {
	// options are the dial options of the connections in list. baseOptions are the same options without the interceptors.
	options, baseOptions []grpc.DialOption
	// relayed, if set, is returned as the response to the next GetMembers call, which is then not sent.
	relayed atomic.Pointer[pdpb.GetMembersResponse]
	// scheme is the URL prefix: "https://" with TLS, otherwise "http://".
	scheme string
	// tsoService holds the connections to the TSO service, or nil if that service is not in use.
	tsoService atomic.Pointer[connections]

	mu sync.Mutex
	// list maps each URL to its *grpc.ClientConn. After moveTo it is the map that PD's client library uses.
	list   *sync.Map
	closed bool
	// inUse holds the connections with requests in flight.
	inUse map[*grpc.ClientConn]usage
}

// usage counts the requests in flight on a connection. If draining is set, the last of them closes it.
type usage struct {
	requests int
	draining bool
}

// window is the size of the flow control windows. A fixed size turns off gRPC's bandwidth estimation, which would send
// a ping for nearly every timestamp. It allows 35 MB/s at a round trip of 30 ms, more than region queries need.
const window = 1 << 20

// newConnections returns an empty set of connections. Their sockets are closed shortly after ctx is done.
func newConnections(ctx context.Context, cfg *Config, watch grpc.UnaryClientInterceptor) *connections {
	delays := backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}
	c := &connections{list: new(sync.Map), scheme: "http://", inUse: map[*grpc.ClientConn]usage{}}
	if cfg.security().Encrypted() {
		c.scheme = "https://"
	}
	c.baseOptions = []grpc.DialOption{
		grpc.WithTransportCredentials(dial.CloseWith(ctx, cfg.transport().Credentials(cfg.security().Credentials()))),
		cfg.transport().Option(),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: delays, MinConnectTimeout: ports.ConnectLimit}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTimeout}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
		grpc.WithDisableRetry(), grpc.WithDisableServiceConfig(), grpc.WithIdleTimeout(0),
		grpc.WithInitialWindowSize(window), grpc.WithInitialConnWindowSize(window),
	}
	c.baseOptions = slices.Concat([]grpc.DialOption{dial.AcceptGzip()}, cfg.DialOptions, c.baseOptions)
	c.options = append(slices.Clip(c.baseOptions), grpc.WithChainUnaryInterceptor(watch, c.intercept, c.relay))
	return c
}

// targetPrefix precedes the address in the target of a connection, so that the operating system resolves it.
const targetPrefix = "passthrough:///"

// get returns the connection to a URL, and creates it if needed. It returns nil after close, or if the URL is
// malformed.
func (c *connections) get(at string) *grpc.ClientConn {
	c.mu.Lock()
	defer c.mu.Unlock()
	if conn, ok := c.list.Load(at); ok {
		return conn.(*grpc.ClientConn)
	}
	created := c.dial(at)
	if created == nil {
		return nil
	}
	conn, loaded := c.list.LoadOrStore(at, created)
	if loaded {
		_ = created.Close()
	}
	return conn.(*grpc.ClientConn)
}

// dial creates a client connection; gRPC connects when it is first used. c.mu must be held.
func (c *connections) dial(at string) *grpc.ClientConn {
	u, err := url.Parse(at)
	if err != nil || c.closed {
		return nil
	}
	conn, err := grpc.NewClient(targetPrefix+u.Host, c.options...)
	if err != nil {
		return nil
	}
	return conn
}

// url returns a server's URL in the form that PD's client library uses, given its address or a URL with any scheme.
func (c *connections) url(address string) string {
	if _, host, found := strings.Cut(address, "://"); found {
		address = host
	}
	return c.scheme + address
}

// leader returns the URL that PD's client library uses for the PD leader, or "" if the response names no leader.
func (c *connections) leader(r *pdpb.GetMembersResponse) string {
	urls := r.GetLeader().GetClientUrls()
	if i := slices.IndexFunc(urls, func(at string) bool { return c.url(at) == at }); i >= 0 {
		return urls[i]
	}
	if len(urls) == 0 {
		return ""
	}
	return c.url(urls[0])
}

// intercept implements [grpc.UnaryClientInterceptor]. It creates connections to the servers that a response names.
func (c *connections) intercept(
	ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
	opts ...grpc.CallOption,
) error {
	if err := invoke(ctx, method, req, reply, conn, opts...); err != nil {
		return err
	}
	switch r := reply.(type) {
	case *pdpb.GetMembersResponse:
		for _, m := range r.GetMembers() {
			for _, at := range m.GetClientUrls() {
				c.get(at)
				c.get(c.url(at))
			}
		}
	case *pdpb.GetClusterInfoResponse:
		if service := c.tsoService.Load(); service != nil {
			for _, at := range r.GetTsoUrls() {
				service.get(at)
			}
			if len(r.GetTsoUrls()) > 0 {
				service.closeOthers(r.GetTsoUrls(), true) // an unlisted server may still allocate timestamps
			}
		}
	case *tsopb.FindGroupByKeyspaceIDResponse:
		for _, m := range r.GetKeyspaceGroup().GetMembers() {
			c.get(m.GetAddress())
		}
	}
	return nil
}

// acquire counts a request on conn until release is called.
func (c *connections) acquire(conn *grpc.ClientConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	u := c.inUse[conn]
	u.requests++
	c.inUse[conn] = u
}

func (c *connections) release(conn *grpc.ClientConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	u := c.inUse[conn]
	u.requests--
	if u.requests > 0 {
		c.inUse[conn] = u
		return
	}
	delete(c.inUse, conn)
	if u.draining {
		_ = conn.Close()
	}
}

// drain replaces a connection, and closes it when its requests in flight have ended. The server may be executing them,
// so they would otherwise be sent twice.
func (c *connections) drain(conn *grpc.ClientConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.swap(conn) {
		return
	}
	u, busy := c.inUse[conn]
	if !busy {
		_ = conn.Close()
		return
	}
	u.draining = true
	c.inUse[conn] = u
}

// replace closes a connection and creates a new connection to the same URL. It does nothing while conn is still
// connecting, because ports.ConnectLimit covers that case.
func (c *connections) replace(conn *grpc.ClientConn) {
	if conn == nil || conn.GetState() == connectivity.Connecting {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.swap(conn) || c.inUse[conn].draining {
		_ = conn.Close()
	}
}

// swap lists a new connection in place of conn, and reports whether conn was listed. c.mu must be held.
func (c *connections) swap(conn *grpc.ClientConn) (found bool) {
	c.list.Range(func(at, listed any) bool {
		if listed != any(conn) {
			return true
		}
		if next := c.dial(at.(string)); next != nil && !c.list.CompareAndSwap(at, conn, next) {
			_ = next.Close()
		}
		found = true
		return false
	})
	return found
}

// replaceAll replaces all connections.
func (c *connections) replaceAll() {
	c.list.Range(func(_, conn any) bool {
		c.replace(conn.(*grpc.ClientConn))
		return true
	})
}

// moveTo copies the connections into the given map, which replaces c.list.
func (c *connections) moveTo(to *sync.Map) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list.Range(func(at, conn any) bool {
		to.Store(at, conn)
		return true
	})
	c.list = to
}

// close closes all connections and prevents new connections.
func (c *connections) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	c.list.Range(func(at, conn any) bool {
		c.list.Delete(at)
		_ = conn.(*grpc.ClientConn).Close()
		return true
	})
}
