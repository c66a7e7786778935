package pd

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/ports"
)

// A member's name can lead to another server for a moment: a follower, another cluster's PD, or a different service.
// gRPC keeps such a connection for as long as that server runs. The client therefore replaces a connection whose server
// keeps denying its role, which resolves the name again.

const (
	// A connection is replaced at a denial that comes minRedialBackoff or more after the first. The time doubles with each
	// replacement, up to maxRedialBackoff, and is reset after denialMemory without a denial.
	minRedialBackoff = time.Second
	maxRedialBackoff = 4 * time.Second
	denialMemory     = time.Minute
)

// denials holds the redial backoff of each gRPC target whose server has denied its role. Safe for concurrent use.
type denials struct {
	mu      sync.Mutex
	targets map[string]denial
}

type denial struct {
	last, redialAt ports.Instant
	backoff        time.Duration
}

// record records a denial, and reports whether the target must be dialled again.
func (d *denials) record(target string, now ports.Instant) (redial bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.targets == nil {
		d.targets = map[string]denial{}
	}
	maps.DeleteFunc(d.targets, func(_ string, old denial) bool { return now.Sub(old.last) >= denialMemory })
	t, known := d.targets[target]
	redial = known && now >= t.redialAt
	if redial || !known {
		t.backoff = min(max(2*t.backoff, minRedialBackoff), maxRedialBackoff)
		t.redialAt = now.Add(t.backoff)
	}
	t.last = now
	d.targets[target] = t
	return redial
}

// recordDenial records that the server of conn has denied its role, and replaces conn if that is due. It ignores a
// connection that is not established, since gRPC dials that one again.
func (m *members) recordDenial(conn *grpc.ClientConn) {
	if conn != nil && conn.GetState() == connectivity.Ready && m.denials.record(conn.Target(), m.clock.Now()) {
		m.conns.drain(conn)
	}
}

// errNotOwnPD replaces a response that the client must not rely on.
var errNotOwnPD = status.Error(codes.Unavailable, "the server at a member's address is not this cluster's PD")

// checkingRole returns an invoker that records denials, and replaces two kinds of responses with errNotOwnPD.
//
// One is Unimplemented from a server that is not the cluster's PD. The client would take it for an old version of PD,
// and stop checking safe points, for example. The other is another cluster's service mode, which PD returns without
// checking the cluster ID (PD: server/grpc_service.go: GetClusterInfo).
func (m *members) checkingRole(invoke grpc.UnaryInvoker) grpc.UnaryInvoker {
	return func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, opts ...grpc.CallOption) error {
		var server peer.Peer
		err := invoke(ctx, method, req, reply, conn, append(slices.Clip(opts), grpc.Peer(&server))...)
		list, isList := reply.(*pdpb.GetMembersResponse)
		info, _ := reply.(*pdpb.GetClusterInfoResponse)
		switch {
		case isList:
			if m.deniesMembership(conn, list, err) {
				m.recordDenial(conn)
			}
		case status.Code(err) == codes.Unimplemented && !m.isOwnPD(ctx, conn, &server), m.isOtherCluster(info.GetHeader()):
			return errNotOwnPD
		case info != nil && status.Code(err) == codes.DeadlineExceeded:
			// PD serves this poll from memory. After a GOAWAY, timestamps can still arrive over the old socket, so that the
			// leader seems responsive while all other calls go to a server that hangs.
			m.recordDenial(conn)
		case strings.HasPrefix(method, "/pdpb.PD/") && deniesLeadership(err):
			m.recordDenial(conn)
		}
		return err
	}
}

// isOwnPD reports whether the server that has responded on conn is a member of the client's cluster. It compares the
// sockets' addresses, because gRPC may have connected to another server since that response.
func (m *members) isOwnPD(ctx context.Context, conn *grpc.ClientConn, server *peer.Peer) bool {
	ctx = context.WithValue(ctx, discoveryKey{}, nil) // no other member may respond instead
	var current peer.Peer
	r, err := pdpb.NewPDClient(conn).GetMembers(ctx, &pdpb.GetMembersRequest{}, grpc.Peer(&current))
	return err == nil && !m.isOtherCluster(r.GetHeader()) && current.String() == server.String()
}

func (m *members) isOtherCluster(h *pdpb.ResponseHeader) bool {
	return h.GetClusterId() != 0 && h.GetClusterId() != m.cluster
}

// deniesMembership reports whether the result of GetMembers, which every member serves, points to a wrong server. A
// timeout of the leader does not: it may be slow, and [members.unresponsive] decides about its connection.
func (m *members) deniesMembership(conn *grpc.ClientConn, r *pdpb.GetMembersResponse, err error) bool {
	switch status.Code(err) {
	case codes.OK:
		return m.isOtherCluster(r.GetHeader())
	case codes.DeadlineExceeded:
		return conn != m.leader()
	default:
		return isDenial(err)
	}
}

// isDenial reports whether err is neither the client's own cancellation nor PD's rate limit.
func isDenial(err error) bool {
	return status.Code(err) != codes.Canceled && status.Code(err) != codes.ResourceExhausted
}

// deniesLeadership reports whether err is how a follower or another cluster's leader rejects a call (PD:
// server/grpc_service.go: validateRoleInRequest).
func deniesLeadership(err error) bool {
	return status.Code(err) == codes.FailedPrecondition || strings.Contains(status.Convert(err).Message(), "not leader")
}
