// Package pd is the client of the Placement Driver. It implements [ports.Oracle], [ports.Placement], [ports.Admin],
// [ports.SafePointSource] and [ports.FeatureSource].
//
// The package servicediscovery of PD's own client library finds the members and the leader, over connections that this
// package makes. This package gets timestamps over a stream of its own, and everything else by unary calls on those
// connections. It does not use the library's complete client, which ends the process when PD's clock goes back.
//
// One effect is process-wide: the library logs through pingcap/log's global logger, which writes to standard output
// unless the program has set another one. While a client is open, a filter in front of it sends the library's lines to
// [Config.Logger].
package pd

import (
	"context"
	"crypto/tls"
	"log/slog"
	"sync"
	"time"

	"github.com/tikv/pd/client/metrics"

	"github.com/tikvx/tikvx/adapters/dial"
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
	// Timeout is how long PD may leave a request unanswered. After that the client looks for the leader again, over
	// new connections. 0 means 3 s.
	Timeout time.Duration
	// Keyspace is the keyspace of timestamps and safe points; nil means none.
	Keyspace *ports.KeyspaceID
	// Logger receives what PD's library logs, and a warning for each version of PD or TiKV that is too old for some
	// feature. If it is nil, these lines are dropped. Lines whose handler panics are lost.
	Logger *slog.Logger
	// Metrics registers the library's Prometheus metrics, process-wide. It must be set for the first client of a
	// process, or for none.
	Metrics bool
	// Dialer, if set, makes all connections, to the addresses that are configured or advertised. Certificates are
	// verified for these addresses, wherever the connections lead. HTTPS_PROXY is then ignored.
	Dialer Dialer
	// NoRawSyscalls leaves all reads and writes of sockets to package net.
	NoRawSyscalls bool
	// RouterClient has no effect: PD's leader answers all requests.
	//
	// Deprecated: leave it unset.
	RouterClient bool
}

// Dialer makes connections. It has the method DialContext of a net.Dialer, and gets the network "tcp".
type Dialer = dial.Dialer

// Client implements [ports.Oracle], [ports.Placement], [ports.Admin],
// [ports.SafePointSource] and [ports.FeatureSource]. Safe for concurrent use.
type Client struct {
	members    *members
	cancel     context.CancelFunc
	tso        timestamps
	calls      unaryCalls
	releaseLog func()
	// secure and transport are for requests over HTTP.
	secure    dial.Security
	transport dial.Transport
	closeOnce sync.Once
}

var (
	_ ports.Oracle          = (*Client)(nil)
	_ ports.Placement       = (*Client)(nil)
	_ ports.Admin           = (*Client)(nil)
	_ ports.SafePointSource = (*Client)(nil)
	_ ports.FeatureSource   = (*Client)(nil)
	_ ports.KeyspaceUser    = (*Client)(nil)
)

// Open connects to PD. It returns within ctx, with an [EndpointError] if an endpoint is malformed, if PD's leader
// cannot be found through any of them, or if they belong to different clusters. If all of them refuse connections, it
// returns after about a second.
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
	c := &Client{members: m, cancel: cancel, releaseLog: releaseLog, secure: cfg.security(), transport: cfg.transport()}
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

// UseYield has no effect.
//
// Deprecated: the client does not yield to other goroutines.
func (c *Client) UseYield(func()) {}

// Timestamp implements [ports.Oracle].
func (c *Client) Timestamp(deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	c.tso.request(deadline, tok, sink)
}

// Close answers all calls in flight and ends every goroutine.
func (c *Client) Close() {
	c.closeOnce.Do(func() {
		recapture()
		c.cancel()
		c.tso.close()
		c.calls.close()
		c.members.close()
		c.releaseLog()
	})
}
