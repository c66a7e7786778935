// Package pd is the client of the Placement Driver. It implements [ports.Oracle] and [ports.Placement].
//
// The package servicediscovery of PD's client library finds PD's members and leader, over connections that this package
// creates. This package gets timestamps over its own TSO stream, and everything else with unary calls on those
// connections. It does not use the library's full client, which terminates the process when PD's clock goes backwards.
//
// The package changes one process-wide setting. The library logs through pingcap/log's global logger, which writes to
// standard output unless the application has replaced it. While a client is open, a filter in front of that logger
// redirects the library's log lines to [Config.Logger].
//
// # Limits
//
// A follower that fails is avoided for ten seconds, and for up to ten minutes if it keeps failing.
//
// PD 8.5 keeps the published GC safe point in etcd, and does not forward etcd requests. While its leader is
// unreachable, a client that uses forwarding therefore cannot cache the safe point, and each read asks PD for it.
//
// The client checks for PD's microservice mode only every three seconds. After enabling that mode, wait a few seconds
// before splitting a keyspace group.
package pd

import (
	"context"
	"crypto/tls"
	"log/slog"
	"sync"
	"time"

	"github.com/tikv/pd/client/metrics"
	"google.golang.org/grpc"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports"
)

// Config describes where PD is and how to connect to it.
type Config struct {
	// Endpoints are PD's client addresses: host:port, or http:// or https:// URLs. An element may contain several,
	// separated by commas.
	Endpoints []string
	// CA, Cert and Key are paths of PEM files. TLS is off if CA is empty; the client presents no certificate if Cert
	// is empty. The files are read at each handshake.
	CA, Cert, Key string
	// TLS, if set, is used in place of the files.
	TLS *tls.Config
	// Clock is the clock that deadlines refer to.
	Clock ports.Timers
	// Timeout is how long the client waits for PD to respond to a request. After that it looks for the PD leader again,
	// over new connections. 0 means 3 s.
	Timeout time.Duration
	// Keyspace is the keyspace for which timestamps and safe points are requested; nil means no keyspace.
	Keyspace *ports.KeyspaceID
	// Logger receives the log lines of PD's client library, a warning for each TiKV version in the cluster that is too old
	// for some feature, and warnings while requests are forwarded. If Logger is nil, these lines are dropped. If its
	// handler panics, the line is lost.
	Logger *slog.Logger
	// Metrics registers the Prometheus metrics of PD's client library, process-wide. It must be set either for the first
	// client that the process opens or for no client.
	Metrics bool
	// Dialer, if set, makes all connections. It is given the configured or advertised addresses, and certificates are
	// verified against these addresses even if the dialer connects elsewhere. HTTPS_PROXY is then ignored.
	Dialer Dialer
	// NoRawSyscalls disables raw system calls, so that package net does all socket reads and writes.
	NoRawSyscalls bool
	// NoFrameEdits passes HTTP/2 frames unchanged: replies to pings are not delayed, and a GOAWAY keeps its text.
	NoFrameEdits bool
	// Followers sends region queries to PD's followers, unless a query needs a fresh result or buckets. The leader
	// serves a query if the follower fails or has no region.
	Followers bool
	// TimestampProxy requests timestamps through a follower, unless no follower serves or PD has a TSO service.
	TimestampProxy bool
	// Forwarding sends requests through a follower while the PD leader is unreachable.
	Forwarding bool
	// BatchWait is the minimum time between two timestamp requests.
	BatchWait time.Duration
	// DialOptions apply to every connection. The client's own options come last, and override those for transport
	// security, keepalive, windows and the size of responses.
	DialOptions []grpc.DialOption
}

// Dialer makes connections. Its DialContext method works like that of net.Dialer, and is called with the network "tcp".
type Dialer = dial.Dialer

// Client implements [ports.Oracle] and [ports.Placement]. Safe for concurrent use.
type Client struct {
	members    *members
	cancel     context.CancelFunc
	tso        tsoClient
	calls      unaryCalls
	releaseLog func()
	// security and transport are used for requests to PD's HTTP API.
	security  dial.Security
	transport dial.Transport
	closeOnce sync.Once
}

var (
	_ ports.Oracle    = (*Client)(nil)
	_ ports.Placement = (*Client)(nil)
)

// Open connects to PD, and gives up when ctx is done. It returns an [EndpointError] if an endpoint is malformed, if the
// PD leader cannot be found through any endpoint, or if the endpoints belong to different clusters. If all endpoints
// refuse connections, it returns after about a second.
func Open(ctx context.Context, cfg Config) (*Client, error) {
	addresses, err := addressesOf(cfg.Endpoints, cfg.security().Encrypted())
	if err != nil {
		return nil, err
	}
	if cfg.Timeout == 0 {
		cfg.Timeout = 3 * time.Second
	}
	if cfg.Metrics {
		metrics.InitAndRegisterMetrics(nil)
	}
	releaseLog := captureLog(cfg.Logger)
	clientCtx, cancel := context.WithCancel(context.Background())
	m, err := openMembers(ctx, clientCtx, cancel, addresses, cfg)
	if err != nil {
		cancel()
		releaseLog()
		return nil, unreachable(cfg.Endpoints, err)
	}
	c := &Client{
		members: m, cancel: cancel, releaseLog: releaseLog, security: cfg.security(), transport: cfg.transport(),
	}
	c.tso.start(m, cfg)
	c.calls.start(m, cfg)
	c.reportVersions(ctx, cfg.Logger)
	return c, nil
}

// ClusterID returns the cluster id that every request to the cluster contains.
func (c *Client) ClusterID() uint64 { return c.members.cluster }

// UseKeyspace implements [ports.KeyspaceUser].
func (c *Client) UseKeyspace(k ports.Keyspace) {
	c.tso.service.keyspace.Store(uint32(k.ID))
	scopes := []scope{scopeOf(ports.NullKeyspace)}
	if k.OwnGC {
		scopes = append(scopes, scopeOf(k.ID))
	}
	c.calls.scopes.Store(&scopes)
}

// Timestamp implements [ports.Oracle].
func (c *Client) Timestamp(deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.tso.request(deadline, tok, sink)
}

// Close fails all calls in flight and stops the client's goroutines. It first waits up to 100 ms for the timestamp
// requests that a follower relays.
func (c *Client) Close() {
	c.closeOnce.Do(func() {
		recapture()
		c.tso.awaitRelayed()
		c.cancel()
		c.tso.close()
		c.calls.close()
		c.members.close()
		c.releaseLog()
	})
}
