package pd

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/tikv/pd/client/constants"
	"github.com/tikv/pd/client/opt"
	"github.com/tikv/pd/client/servicediscovery"
	"google.golang.org/grpc"

	"github.com/tikvx/tikvx/internal/errscope"
	"github.com/tikvx/tikvx/ports"
)

// members tracks the servers of PD or of the TSO service. PD's client library keeps a connection to each server and
// refreshes the leader once a minute. A failed or late request triggers a refresh at once.
type members struct {
	sd    servicediscovery.ServiceDiscovery
	conns *connections
	clock ports.Timers
	ctx   context.Context
	// loops waits for the goroutines of PD's client library, of queryEndpoints and of the probes.
	loops   sync.WaitGroup
	cluster uint64
	timeout time.Duration
	// hasTSOService is true if PD's separate TSO service allocates timestamps.
	hasTSOService atomic.Bool
	// lastResponse is the time of the last response from a leader.
	lastResponse atomic.Int64
	// refreshAt is the earliest time at which checkLeader schedules another refresh.
	refreshAt atomic.Int64

	// searching is a semaphore that is held during a leader search. searchesBegun and searchesEnded count the searches.
	// searchErr is the error of the last search.
	searching                    chan struct{}
	searchesBegun, searchesEnded atomic.Uint64
	searchErr                    error

	// readers chooses the followers that serve region queries. relays chooses those that pass requests on to the leader.
	readers, relays followers
	// forwarding enables requests through followers while the leader is unreachable. unreachable is then that leader's
	// URL, and otherwise nil.
	forwarding  bool
	unreachable atomic.Pointer[string]
	// logger gets the warnings about that leader, and may be nil.
	logger *slog.Logger

	clusterIDs clusterIDs
	bootstrap  bootstrap
	denials    denials
	// down holds the gRPC targets of unreachable followers.
	down sync.Map
	// started is true once sd and cluster have been set.
	started atomic.Bool
}

func discoveryOptions(cfg *Config, c *connections) *opt.Option {
	option := opt.NewOption()
	option.Timeout = cfg.Timeout
	option.MaxRetryTimes = math.MaxInt32
	// PD's client library dials with these options if a connection is missing from its map. It appends to the slice from
	// several goroutines, so the slice must have no spare capacity.
	option.GRPCDialOptions = slices.Clip(c.options)
	return option
}

// openMembers finds the PD leader through addresses, and starts the service discovery of PD's client library. ctx
// limits the call. memberCtx sets the lifetime of the returned members, and cancel cancels memberCtx.
func openMembers(
	ctx, memberCtx context.Context, cancel context.CancelFunc, addresses []string, cfg Config,
) (*members, error) {
	tlsConfig, err := cfg.security().Config()
	if err != nil {
		return nil, err
	}
	m := &members{clock: cfg.Clock, ctx: memberCtx, timeout: cfg.Timeout, searching: make(chan struct{}, 1)}
	m.clusterIDs.clusters, m.forwarding, m.logger = map[string]uint64{}, cfg.Forwarding, cfg.Logger
	m.readers.init(m)
	m.relays.init(m)
	m.conns = newConnections(memberCtx, &cfg, m.intercept)
	search := leaderSearch{conns: m.conns, transport: cfg.transport(), detectTLS: tlsConfig == nil}
	for _, address := range addresses {
		search.endpoints = append(search.endpoints, m.conns.url(address))
	}
	answered, err := search.run(ctx)
	if err != nil {
		m.conns.close()
		return nil, err
	}
	discoveryCtx := context.WithValue(memberCtx, discoveryKey{}, true)
	m.sd = servicediscovery.NewServiceDiscovery(discoveryCtx, cancel, &m.loops, m.onMode, nil,
		constants.NullKeyspaceID, answered, tlsConfig, discoveryOptions(&cfg, m.conns))
	m.conns.moveTo(m.sd.GetClientConns())
	stop := context.AfterFunc(ctx, cancel)
	err = m.sd.Init()
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		cancel()
		m.close()
		return nil, &searchError{reasons: []string{"PD has stopped responding"}, ctxErr: errscope.Cause(ctx)}
	}
	m.cluster, m.bootstrap.endpoints = m.sd.GetClusterID(), search.endpoints
	m.started.Store(true)
	return m, nil
}

func (m *members) onMode(mode pdpb.ServiceMode) {
	m.hasTSOService.Store(mode == pdpb.ServiceMode_API_SVC_MODE)
}

// leader returns the connection to the leader, nil if none is known.
func (m *members) leader() *grpc.ClientConn { return m.sd.GetServingEndpointClientConn() }

// recordResponse records that a leader has responded.
func (m *members) recordResponse(now ports.Instant) { m.lastResponse.Store(int64(now)) }

// unresponsive reports whether the request timeout has passed since both sentAt and the last response from a leader.
func (m *members) unresponsive(sentAt ports.Instant) bool {
	return m.clock.Now().Sub(max(sentAt, ports.Instant(m.lastResponse.Load()))) >= m.timeout
}

// reconnect replaces an unresponsive connection.
func (m *members) reconnect(conn *grpc.ClientConn) { m.conns.replace(conn) }

// findLeader refreshes the leader after a call on failedConn has failed. Concurrent callers share one search, which
// must start after they have called findLeader. The result of an earlier search is accepted only if it found a
// different connection.
func (m *members) findLeader(failedConn *grpc.ClientConn) error {
	next, before := m.searchesBegun.Load()+1, m.searchesEnded.Load()
	m.searching <- struct{}{}
	defer func() { <-m.searching }()
	if conn := m.leader(); m.searchesEnded.Load() > before && m.searchErr == nil && conn != nil && conn != failedConn {
		return nil
	}
	if m.searchesBegun.Load() < next {
		m.searchesBegun.Add(1)
		defer m.searchesEnded.Add(1)
		m.searchErr = m.sd.CheckMemberChanged()
		if m.searchErr != nil {
			m.queryEndpoints()
			if other := m.clusterIDs.otherCluster(m.sd.GetServiceURLs(), m.cluster); other != 0 {
				m.searchErr = &otherClusterError{other}
			}
		}
	}
	return m.searchErr
}

func (m *members) close() {
	m.loops.Wait()
	m.conns.close()
	m.sd.Close()
}

// otherClusterError reports that all known members belong to another cluster.
type otherClusterError struct{ cluster uint64 }

// Error implements error.
func (e *otherClusterError) Error() string {
	return fmt.Sprintf("the servers at PD's addresses belong to cluster %d", e.cluster)
}

// clusterIDs records the cluster IDs in GetMembers responses.
type clusterIDs struct {
	mu sync.Mutex
	// clusters maps each address to its cluster ID, or to 0 if its last GetMembers call failed.
	clusters map[string]uint64
}

// intercept implements [grpc.UnaryClientInterceptor].
func (w *clusterIDs) intercept(
	ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
	opts ...grpc.CallOption,
) error {
	err := invoke(ctx, method, req, reply, conn, opts...)
	if r, ok := reply.(*pdpb.GetMembersResponse); ok {
		w.mu.Lock()
		defer w.mu.Unlock()
		cluster := r.GetHeader().GetClusterId()
		if err != nil {
			cluster = 0
		}
		w.clusters[strings.TrimPrefix(conn.Target(), targetPrefix)] = cluster
	}
	return err
}

// otherCluster returns the last address's cluster ID if every address belongs to a cluster other than ownID. It returns
// 0 if any address has not responded or belongs to ownID.
func (w *clusterIDs) otherCluster(addresses []string, ownID uint64) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	var other uint64
	for _, address := range addresses {
		u, err := url.Parse(address)
		if err != nil {
			return 0
		}
		if other = w.clusters[u.Host]; other == 0 || other == ownID {
			return 0
		}
	}
	return other
}
