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
)

// Settings of a connection, equal to client-go's. PD closes a connection on which pings are less than 5 s apart, or
// which is pinged without a stream.
const (
	keepaliveTime    = 10 * time.Second
	keepaliveTimeout = 3 * time.Second
)

// connectTimeout is how long a server may take to accept a connection, with the handshakes.
const connectTimeout = 10 * time.Second

// connections are the connections to PD's servers, or to those of PD's timestamp service. They are made as soon as an
// answer names a server, before PD's library looks for them in its list. The library would give a server only 1 to 3 s
// to accept a connection, and would verify all servers with the CA certificates that were read when the client was
// opened.
type connections struct {
	// options are those of all connections in the list; plain lacks the interceptors.
	options, plain []grpc.DialOption
	// relayed, if set, is the answer to the next GetMembers call, which is then not sent.
	relayed atomic.Pointer[pdpb.GetMembersResponse]
	// scheme is the beginning of the URLs: "https://" if connections are encrypted.
	scheme string
	// tsoService are the connections to the timestamp service, nil if it is not in use.
	tsoService atomic.Pointer[connections]

	mu sync.Mutex
	// list has a *grpc.ClientConn for each URL. After moveTo it is the library's own list.
	list   *sync.Map
	closed bool
}

// window is the size of the receive windows. With a size of its own, gRPC does not measure the bandwidth, for which it
// would send a ping for nearly every timestamp.
const window = 1 << 20

func newConnections(cfg *Config, list *sync.Map, watch grpc.UnaryClientInterceptor) *connections {
	pauses := backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: time.Second}
	c := &connections{list: list, scheme: "http://"}
	if cfg.security().Encrypted() {
		c.scheme = "https://"
	}
	c.plain = []grpc.DialOption{
		grpc.WithTransportCredentials(cfg.transport().Credentials(cfg.security().Credentials())),
		cfg.transport().Option(),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: pauses, MinConnectTimeout: connectTimeout}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTimeout}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
		grpc.WithDisableRetry(), grpc.WithDisableServiceConfig(), grpc.WithIdleTimeout(0),
		grpc.WithInitialWindowSize(window), grpc.WithInitialConnWindowSize(window),
	}
	c.options = append(slices.Clip(c.plain), grpc.WithChainUnaryInterceptor(watch, c.intercept, c.relay))
	return c
}

// targetPrefix precedes the address in the target of a connection, so that the operating system resolves it.
const targetPrefix = "passthrough:///"

// get returns the connection to a URL, and makes it if there is none. It returns nil after close, and if the URL is
// malformed.
func (c *connections) get(at string) *grpc.ClientConn {
	c.mu.Lock()
	defer c.mu.Unlock()
	if conn, ok := c.list.Load(at); ok {
		return conn.(*grpc.ClientConn)
	}
	made := c.dial(at)
	if made == nil {
		return nil
	}
	conn, loaded := c.list.LoadOrStore(at, made)
	if loaded {
		_ = made.Close()
	}
	return conn.(*grpc.ClientConn)
}

// dial creates a client connection; gRPC connects when it is first used. The lock is held.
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

// url returns the library's URL of a server from its address, or from a URL with any scheme.
func (c *connections) url(address string) string {
	if _, host, found := strings.Cut(address, "://"); found {
		address = host
	}
	return c.scheme + address
}

// leader returns the URL that the library uses for PD's leader, "" if the answer has no leader.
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

// intercept implements [grpc.UnaryClientInterceptor]. It makes connections to the servers that an answer contains.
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
				service.closeOthers(r.GetTsoUrls(), true) // a server that PD does not list may still allocate
			}
		}
	case *tsopb.FindGroupByKeyspaceIDResponse:
		for _, m := range r.GetKeyspaceGroup().GetMembers() {
			c.get(m.GetAddress())
		}
	}
	return nil
}

// replace closes a connection without answers and makes a new one. It does nothing while the connection is being
// established, which has a time limit of its own.
func (c *connections) replace(conn *grpc.ClientConn) {
	if conn == nil || conn.GetState() == connectivity.Connecting {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list.Range(func(at, listed any) bool {
		if listed != any(conn) {
			return true
		}
		if next := c.dial(at.(string)); next != nil && !c.list.CompareAndSwap(at, conn, next) {
			_ = next.Close()
		}
		_ = conn.Close()
		return false
	})
}

// replaceAll replaces all connections.
func (c *connections) replaceAll() {
	c.list.Range(func(_, conn any) bool {
		c.replace(conn.(*grpc.ClientConn))
		return true
	})
}

// moveTo moves the connections to another list, which is used from then on.
func (c *connections) moveTo(to *sync.Map) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list.Range(func(at, conn any) bool {
		to.Store(at, conn)
		return true
	})
	c.list = to
}

// close closes all connections. No new ones are made after that.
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
