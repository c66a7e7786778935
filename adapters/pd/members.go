package pd

import (
	"context"
	"fmt"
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

	"github.com/tikvx/tikvx/ports"
)

// members are the servers of PD, or of its separate timestamp service. PD's library has a connection to each, and asks
// for the leader once a minute; a request that fails or gets no answer makes it ask at once.
type members struct {
	sd    servicediscovery.ServiceDiscovery
	conns *connections
	clock ports.Timers
	ctx   context.Context
	// loops counts the library's goroutines, and that of askEndpoints.
	loops   sync.WaitGroup
	cluster uint64
	limit   time.Duration
	// hasTSOService reports that PD's separate timestamp service allocates timestamps.
	hasTSOService atomic.Bool
	// lastAnswer is the instant of a leader's last answer.
	lastAnswer atomic.Int64

	// searching contains a token while a search for the leader is under way. searchesBegun and searchesEnded count the
	// searches; searchErr is the error of the last one.
	searching                    chan struct{}
	searchesBegun, searchesEnded atomic.Uint64
	searchErr                    error

	reported  clusterIDs
	bootstrap bootstrap
	// down has the targets of the followers that could not be reached.
	down sync.Map
	// started is set once sd and cluster are.
	started atomic.Bool
}

func options(cfg *Config, c *connections) *opt.Option {
	option := opt.NewOption()
	option.Timeout = cfg.Timeout
	option.MaxRetryTimes = math.MaxInt32
	// The library uses the options for connections that are missing in its list, and appends to them from several
	// goroutines.
	option.GRPCDialOptions = slices.Clip(c.options)
	return option
}

// openMembers finds the leader of PD through the addresses, and starts the library's service discovery. It returns
// within ctx. The members exist until memberCtx ends, whose cancel function is given.
func openMembers(
	ctx, memberCtx context.Context, cancel context.CancelFunc, addresses []string, cfg Config,
) (*members, error) {
	secure, err := cfg.security().Config()
	if err != nil {
		return nil, err
	}
	m := &members{clock: cfg.Clock, ctx: memberCtx, limit: cfg.Timeout, searching: make(chan struct{}, 1)}
	m.reported.clusters = map[string]uint64{}
	m.conns = newConnections(&cfg, new(sync.Map), m.intercept)
	search := leaderSearch{conns: m.conns, transport: cfg.transport(), detectTLS: secure == nil}
	for _, address := range addresses {
		search.endpoints = append(search.endpoints, m.conns.url(address))
	}
	answered, err := search.run(ctx)
	if err != nil {
		m.conns.close()
		return nil, err
	}
	m.sd = servicediscovery.NewServiceDiscovery(memberCtx, cancel, &m.loops, m.onMode, nil,
		constants.NullKeyspaceID, answered, secure, options(&cfg, m.conns))
	m.conns.moveTo(m.sd.GetClientConns())
	stop := context.AfterFunc(ctx, cancel)
	err = m.sd.Init()
	if !stop() && err == nil {
		err = ctx.Err()
	}
	if err != nil {
		cancel()
		m.close()
		return nil, &failures{reasons: []string{"PD has stopped answering"}, ended: context.Cause(ctx)}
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

// recordAnswer records that a leader has answered.
func (m *members) recordAnswer(now ports.Instant) { m.lastAnswer.Store(int64(now)) }

// silent reports whether no leader has answered anything for as long as a request may take, since a request that was
// sent at sent.
func (m *members) silent(sent ports.Instant) bool {
	return m.clock.Now().Sub(max(sent, ports.Instant(m.lastAnswer.Load()))) >= m.limit
}

// drop replaces a connection without answers.
func (m *members) drop(conn *grpc.ClientConn) { m.conns.replace(conn) }

// findLeader looks for the leader after a call on a connection has failed. Concurrent callers share a search that
// begins after their calls. The result of a search that began earlier counts only if it is another connection than the
// failed one.
func (m *members) findLeader(failed *grpc.ClientConn) error {
	next, before := m.searchesBegun.Load()+1, m.searchesEnded.Load()
	m.searching <- struct{}{}
	defer func() { <-m.searching }()
	if conn := m.leader(); m.searchesEnded.Load() > before && m.searchErr == nil && conn != nil && conn != failed {
		return nil
	}
	if m.searchesBegun.Load() < next {
		m.searchesBegun.Add(1)
		defer m.searchesEnded.Add(1)
		m.searchErr = m.sd.CheckMemberChanged()
		if m.searchErr != nil {
			m.askEndpoints()
			if other := m.reported.otherCluster(m.sd.GetServiceURLs(), m.cluster); other != 0 {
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

// clusterIDs records the cluster ids in the answers to GetMembers.
type clusterIDs struct {
	mu sync.Mutex
	// clusters has the cluster id of each address, 0 if the last GetMembers call has failed.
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

// otherCluster returns the cluster of the last address if the servers at all addresses belong to other clusters than
// own. It returns 0 if one of them has not answered or belongs to own.
func (w *clusterIDs) otherCluster(addresses []string, own uint64) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	var other uint64
	for _, address := range addresses {
		u, err := url.Parse(address)
		if err != nil {
			return 0
		}
		if other = w.clusters[u.Host]; other == 0 || other == own {
			return 0
		}
	}
	return other
}
