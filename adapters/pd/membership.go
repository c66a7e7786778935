package pd

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports"
)

// PD's client library replaces the configured endpoints with the URLs that the members advertise, and never closes a
// connection. When the membership changes, this file falls back to the configured endpoints and closes stale
// connections.

// bootstrapInterval is the minimum time between two rounds of calls to the configured endpoints.
const bootstrapInterval = time.Second

// bootstrap is the state of the search through the configured endpoints.
type bootstrap struct {
	// endpoints holds the configured URLs. It is empty for the TSO service.
	endpoints []string
	// running is true during a round of calls and the bootstrapInterval that follows it.
	running atomic.Bool
}

// queryEndpoints calls GetMembers on the configured endpoints. It is used when no known member has named a leader,
// because all members may have been replaced. It does not wait for the calls, so that an unresponsive endpoint does not
// delay an ordinary failover.
func (m *members) queryEndpoints() {
	known := m.sd.GetServiceURLs()
	others := slices.DeleteFunc(slices.Clone(m.bootstrap.endpoints), func(at string) bool {
		return slices.Contains(known, at)
	})
	if len(others) == 0 || !m.bootstrap.running.CompareAndSwap(false, true) {
		return
	}
	m.loops.Go(func() {
		defer m.bootstrap.running.Store(false)
		var calls sync.WaitGroup
		for _, at := range others {
			calls.Go(func() { m.queryEndpoint(at) })
		}
		calls.Wait()
		dial.Sleep(m.ctx, bootstrapInterval)
	})
}

// queryEndpoint calls GetMembers over a new connection, which a load balancer may route to a different server. PD's
// client library only accepts members from its own calls, so the response is saved and relayed to the library's next
// GetMembers call.
func (m *members) queryEndpoint(at string) {
	conn, err := grpc.NewClient(targetPrefix+hostOf(at), m.conns.baseOptions...)
	if err != nil {
		return
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(m.ctx, ports.ConnectLimit)
	defer cancel()
	r, err := pdpb.NewPDClient(conn).GetMembers(ctx, &pdpb.GetMembersRequest{})
	if err == nil && m.namesLeader(r) {
		m.conns.relayed.Store(r)
		m.sd.ScheduleCheckMemberChanged()
	}
}

// relay implements [grpc.UnaryClientInterceptor]. It serves one GetMembers call of PD's client library from the
// response that queryEndpoint has saved.
func (c *connections) relay(
	ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
	opts ...grpc.CallOption,
) error {
	if r, ok := reply.(*pdpb.GetMembersResponse); ok && isDiscovery(ctx) && ctx.Err() == nil {
		if relayed := c.relayed.Swap(nil); relayed != nil {
			*r = *relayed
			return nil
		}
	}
	return invoke(ctx, method, req, reply, conn, opts...)
}

// namesLeader reports whether a response comes from the client's cluster and names a leader.
func (m *members) namesLeader(r *pdpb.GetMembersResponse) bool {
	return r.GetHeader().GetError() == nil && r.GetHeader().GetClusterId() == m.cluster && m.conns.leader(r) != ""
}

// intercept implements [grpc.UnaryClientInterceptor] for the connections to PD's members.
func (m *members) intercept(
	ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
	opts ...grpc.CallOption,
) error {
	if method == healthpb.Health_Check_FullMethodName && m.isParked(conn) {
		return status.Error(codes.Unavailable, "the member is down")
	}
	if method != healthpb.Health_Check_FullMethodName && m.started.Load() {
		invoke = m.checkingRole(invoke)
	}
	r, ok := reply.(*pdpb.GetMembersResponse)
	ok = ok && m.started.Load()
	call := func(ctx context.Context) error {
		err := m.clusterIDs.intercept(ctx, method, req, reply, conn, invoke, opts...)
		if ok && err == nil && m.namesLeader(r) {
			m.prune(r)
		}
		return err
	}
	if ok && isDiscovery(ctx) {
		return m.hedge(ctx, conn, r, call)
	}
	return call(ctx)
}

// isParked reports whether conn is the idle replacement that prune created for an unreachable follower. The health
// checks that PD's client library sends every second must not wake such a connection; nothing depends on their result.
func (m *members) isParked(conn *grpc.ClientConn) bool {
	state := conn.GetState()
	if state == connectivity.Ready {
		m.down.Delete(conn.Target())
	}
	_, down := m.down.Load(conn.Target())
	return down && state == connectivity.Idle
}

// prune closes the connections to servers that are neither in r nor in the library's URL list, which reflects the
// previous response. Unless a leader search is running, prune also stops gRPC from reconnecting to unreachable
// followers: their connections are replaced with new connections, which stay idle until they are used.
func (m *members) prune(r *pdpb.GetMembersResponse) {
	leader := m.conns.leader(r)
	current := append(slices.Clone(m.sd.GetServiceURLs()), leader, m.sd.GetServingURL())
	for _, member := range r.GetMembers() {
		current = append(current, member.GetClientUrls()...)
	}
	for _, at := range m.conns.closeOthers(current, false) {
		m.clusterIDs.forget(hostOf(at))
		m.down.Delete(targetPrefix + hostOf(at))
	}
	if len(m.searching) > 0 {
		return
	}
	m.sd.GetClientConns().Range(func(at, listed any) bool {
		if conn := listed.(*grpc.ClientConn); at != leader && conn.GetState() == connectivity.TransientFailure {
			m.conns.replace(conn)
			m.down.Store(conn.Target(), true)
		}
		return true
	})
}

// closeOthers closes all connections except those to servers, and returns the closed URLs. If keepReady is set, it also
// keeps established connections.
func (c *connections) closeOthers(servers []string, keepReady bool) (closed []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list.Range(func(key, listed any) bool {
		at, conn := key.(string), listed.(*grpc.ClientConn)
		named := slices.ContainsFunc(servers, func(server string) bool { return c.url(server) == c.url(at) })
		if !named && (!keepReady || conn.GetState() != connectivity.Ready) {
			c.list.Delete(at)
			_ = conn.Close()
			closed = append(closed, at)
		}
		return true
	})
	return closed
}

// forget deletes the cluster ID recorded for an address.
func (w *clusterIDs) forget(address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.clusters, address)
}
