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
)

// PD's library replaces the configured endpoints by the URLs that the members advertise, and never closes a connection.
// This file makes up for both when the members change.

// bootstrapInterval is the least time between two rounds of calls to the configured endpoints.
const bootstrapInterval = time.Second

// bootstrap is the state of the search through the configured endpoints.
type bootstrap struct {
	// endpoints are their URLs; there are none for the timestamp service.
	endpoints []string
	// running is set during a round and the pause after it.
	running atomic.Bool
}

// askEndpoints asks the configured endpoints for the members, after none of the known ones has named a leader: all of
// them may have been replaced. It does not wait, so that a silent endpoint does not delay an ordinary failover.
func (m *members) askEndpoints() {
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
			calls.Go(func() { m.askEndpoint(at) })
		}
		calls.Wait()
		select {
		case <-time.After(bootstrapInterval):
		case <-m.ctx.Done():
		}
	})
}

// askEndpoint calls an endpoint over a new connection, which a load balancer may lead to another server. The library
// takes members from no other source than its own calls, so the answer is kept for the next one of these.
func (m *members) askEndpoint(at string) {
	conn, err := grpc.NewClient(targetPrefix+hostOf(at), m.conns.plain...)
	if err != nil {
		return
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(m.ctx, connectTimeout)
	defer cancel()
	r, err := pdpb.NewPDClient(conn).GetMembers(ctx, &pdpb.GetMembersRequest{})
	if err == nil && m.namesLeader(r) {
		m.conns.relayed.Store(r)
		m.sd.ScheduleCheckMemberChanged()
	}
}

// relay implements [grpc.UnaryClientInterceptor]. It answers a GetMembers call with the answer of an endpoint, once.
func (c *connections) relay(
	ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
	opts ...grpc.CallOption,
) error {
	if r, ok := reply.(*pdpb.GetMembersResponse); ok {
		if relayed := c.relayed.Swap(nil); relayed != nil {
			*r = *relayed
			return nil
		}
	}
	return invoke(ctx, method, req, reply, conn, opts...)
}

// namesLeader reports whether an answer is from the client's cluster, and has a leader.
func (m *members) namesLeader(r *pdpb.GetMembersResponse) bool {
	return r.GetHeader().GetError() == nil && r.GetHeader().GetClusterId() == m.cluster && m.conns.leader(r) != ""
}

// intercept implements [grpc.UnaryClientInterceptor] for the connections to PD's members.
func (m *members) intercept(
	ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker,
	opts ...grpc.CallOption,
) error {
	if method == healthpb.Health_Check_FullMethodName && m.resting(conn) {
		return status.Error(codes.Unavailable, "the member is down")
	}
	err := m.reported.intercept(ctx, method, req, reply, conn, invoke, opts...)
	if r, ok := reply.(*pdpb.GetMembersResponse); ok && err == nil && m.started.Load() && m.namesLeader(r) {
		m.prune(r)
	}
	return err
}

// resting reports whether a connection has replaced one to a follower that was down, and was not used since. The
// library's health checks, one a second, do not count as a use: nothing depends on their result.
func (m *members) resting(conn *grpc.ClientConn) bool {
	state := conn.GetState()
	if state == connectivity.Ready {
		m.down.Delete(conn.Target())
	}
	_, down := m.down.Load(conn.Target())
	return down && state == connectivity.Idle
}

// prune closes the connections to servers that are neither in an answer nor in the library's list, which is that of the
// answer before. Unless calls look for the leader, it also ends gRPC's attempts to reconnect to followers that are
// down: the new connection stays idle until it is used.
func (m *members) prune(r *pdpb.GetMembersResponse) {
	leader := m.conns.leader(r)
	current := append(slices.Clone(m.sd.GetServiceURLs()), leader, m.sd.GetServingURL())
	for _, member := range r.GetMembers() {
		current = append(current, member.GetClientUrls()...)
	}
	for _, at := range m.conns.closeOthers(current, false) {
		m.reported.forget(hostOf(at))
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

// closeOthers closes the connections to all servers but some, and returns their URLs. With keepReady it leaves those
// that are established.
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

// forget drops the record of an address.
func (w *clusterIDs) forget(address string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.clusters, address)
}
