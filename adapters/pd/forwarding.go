package pd

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/internal/retrylog"
	"github.com/tikvx/tikvx/ports"
)

// forwardKey is the gRPC metadata that makes a follower pass a request on to the member with the given URL (PD:
// pkg/utils/grpcutil: ForwardMetadataKey).
const forwardKey = "pd-forwarded-host"

// leaderProbeInterval is the time between two probes of a leader that is reached through followers.
const leaderProbeInterval = time.Second

// route is the way to PD's leader: directly, or through a follower.
type route struct {
	// conn is the connection to the leader or to the follower. direct is the connection to the leader. Both are nil if no
	// leader is known.
	conn, direct *grpc.ClientConn
	// leader is the leader's URL. follower is the follower's URL, or empty for a direct route.
	leader, follower string
}

func (r route) relayed() bool { return r.follower != "" }

// outgoing returns ctx with the metadata that the route needs.
func (r route) outgoing(ctx context.Context) context.Context {
	if !r.relayed() {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, forwardKey, r.leader)
}

// route returns the way to the leader. It leads through a follower while the leader is unreachable, and also if
// preferFollower is set and a follower is usable.
func (m *members) route(preferFollower bool) route {
	r := route{leader: m.sd.GetServingURL(), direct: m.leader()}
	if forward := m.forwardsTo(r.leader); forward || preferFollower {
		r.follower, r.conn = m.relays.next(forward)
	}
	if !r.relayed() {
		r.conn = r.direct
	}
	return r
}

// forwardsTo reports whether requests for the leader with this URL are being forwarded.
func (m *members) forwardsTo(leader string) bool {
	unreachable := m.unreachable.Load()
	return unreachable != nil && *unreachable == leader
}

// hasOtherRoute reports whether a request that has failed on r can be sent another way at once. Another follower does
// not count, because the leader behind it may be the one that fails.
func (m *members) hasOtherRoute(r route) bool {
	if r.relayed() {
		return m.sd.GetServingURL() != r.leader
	}
	return m.leader() != r.conn || m.route(false).relayed()
}

// recordServed records that the leader has responded on a route.
func (m *members) recordServed(r route, now ports.Instant) {
	if r.relayed() {
		m.relays.record(r.follower, true)
		return
	}
	m.recordResponse(now)
}

// isSilence reports whether a request on conn has failed without a response from the server.
func isSilence(conn *grpc.ClientConn, err error) bool {
	code := status.Code(err)
	return code == codes.DeadlineExceeded ||
		code == codes.Unavailable && conn != nil && conn.GetState() != connectivity.Ready
}

// recordSilence records that the first server of a route has not responded. If that is the leader and forwarding is
// enabled, requests go through followers until the leader responds to a probe or is replaced.
func (m *members) recordSilence(r route) {
	switch {
	case r.relayed():
		m.relays.record(r.follower, false)
	case m.forwarding && !m.forwardsTo(r.leader):
		if old := m.unreachable.Load(); m.unreachable.CompareAndSwap(old, &r.leader) {
			m.loops.Go(func() { m.probeLeader(&r.leader) })
		}
	}
}

// probeLeader probes an unreachable leader, and ends the forwarding when that is no longer needed.
func (m *members) probeLeader(leader *string) {
	defer m.unreachable.CompareAndSwap(leader, nil)
	log := retrylog.Loop{Logger: m.logger, Grace: retrylog.Interval}
	warn := func(err error) {
		defer func() { _ = recover() }() // the logger's handler may panic
		log.Failed(m.ctx, "PD's leader does not respond to probes; requests go through followers", err, "leader", *leader)
	}
	for dial.Sleep(m.ctx, leaderProbeInterval) {
		conn := m.leader()
		if conn == nil || m.unreachable.Load() != leader || m.sd.GetServingURL() != *leader {
			return
		}
		err := m.probe(conn)
		if err == nil || m.ctx.Err() != nil {
			return
		}
		warn(err)
	}
}

// probe returns nil if a member responds. It replaces an unresponsive connection.
func (m *members) probe(conn *grpc.ClientConn) error {
	err := dial.Within(m.ctx, m.clock, m.timeout, func(ctx context.Context) error {
		_, err := pdpb.NewPDClient(conn).GetMembers(ctx, &pdpb.GetMembersRequest{})
		return err
	})
	if status.Code(err) == codes.DeadlineExceeded {
		m.reconnect(conn)
	}
	return err
}
