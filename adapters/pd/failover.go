package pd

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports"
)

// A PD leader that hangs keeps its connections open, so only the other members can report its successor. While a
// request waits for an unresponsive leader, the client asks the members who leads, and resends the request as soon as
// they name a new leader.

const (
	// suspectAfter is how long a request waits for an unresponsive leader before the leader is refreshed.
	suspectAfter = 500 * time.Millisecond
	// refreshInterval is the minimum time between two refreshes that checkLeader schedules. It is also how long a refresh
	// waits for one member before it asks the others; see hedge.
	refreshInterval = 250 * time.Millisecond
)

// errLeaderReplaced is the cause with which a request to a former leader is cancelled.
var errLeaderReplaced = errors.New("PD has another leader")

// checkLeader reports whether a request that was sent to leader at sentAt should be resent, because it has waited for
// suspectAfter and PD has another leader now. If the request has waited that long but no new leader is known, and the
// leader has responded to nothing for suspectAfter, checkLeader schedules a refresh of the leader. It does not block.
func (m *members) checkLeader(leader string, sentAt, now ports.Instant) (replaced bool) {
	if now.Sub(sentAt) < suspectAfter {
		return false
	}
	if m.sd.GetServingURL() != leader {
		return true
	}
	silent := now.Sub(ports.Instant(m.lastResponse.Load())) >= suspectAfter
	if at := m.refreshAt.Load(); silent && at <= int64(now) &&
		m.refreshAt.CompareAndSwap(at, int64(now.Add(refreshInterval))) {
		m.sd.ScheduleCheckMemberChanged()
	}
	return false
}

// watchLeader calls cancel with errLeaderReplaced if the leader is replaced before stop is called.
func (m *members) watchLeader(leader string, cancel context.CancelCauseFunc) (stop func()) {
	sentAt, stopped := m.clock.Now(), make(chan struct{})
	timer := time.AfterFunc(suspectAfter, func() {
		for !m.checkLeader(leader, sentAt, m.clock.Now()) {
			select {
			case <-time.After(dial.ListenInterval):
			case <-stopped:
				return
			}
		}
		cancel(errLeaderReplaced)
	})
	return func() {
		timer.Stop()
		close(stopped)
	}
}

// discoveryKey marks the context of the calls that PD's client library makes.
type discoveryKey struct{}

func isDiscovery(ctx context.Context) bool { return ctx.Value(discoveryKey{}) != nil }

// hedge keeps a member that hangs from delaying a refresh of the leader. PD's client library asks one member after the
// other, and would wait a second for such a member. hedge runs call, the library's GetMembers call on conn. If there is
// no response within refreshInterval, hedge also asks the other members, and puts the first response that names a
// leader into reply.
//
// If the call fails because conn was replaced meanwhile, hedge repeats it on the new connection. The library shares one
// call among concurrent refreshes, so the leader search that follows the replacement would otherwise fail with the old
// call.
func (m *members) hedge(
	ctx context.Context, conn *grpc.ClientConn, reply *pdpb.GetMembersResponse, call func(context.Context) error,
) error {
	callCtx, cancelCall := context.WithCancel(ctx)
	defer cancelCall()
	hedgeCtx, cancelHedge := context.WithCancel(m.ctx)
	found := make(chan *pdpb.GetMembersResponse, 1)
	var calls sync.WaitGroup
	ask := func(other *grpc.ClientConn) {
		r, err := pdpb.NewPDClient(other).GetMembers(hedgeCtx, &pdpb.GetMembersRequest{})
		if err == nil && m.namesLeader(r) {
			select {
			case found <- r:
				cancelCall()
			default:
			}
		}
	}
	calls.Go(func() {
		for dial.Sleep(hedgeCtx, refreshInterval) {
			for _, at := range m.sd.GetServiceURLs() {
				if other := m.conns.get(m.conns.url(at)); other != nil && other.Target() != conn.Target() {
					calls.Go(func() { ask(other) })
				}
			}
		}
	})
	err := call(callCtx)
	cancelHedge()
	calls.Wait()
	if err != nil && len(found) > 0 {
		*reply, err = *<-found, nil
	}
	// The library has given up on a call that has timed out, so its repetition could only waste a relayed response.
	if err == nil || status.Code(err) == codes.DeadlineExceeded || conn.GetState() != connectivity.Shutdown {
		return err
	}
	next, ok := m.sd.GetClientConns().Load(m.conns.url(strings.TrimPrefix(conn.Target(), targetPrefix)))
	if !ok || next == any(conn) {
		return err
	}
	r, err := pdpb.NewPDClient(next.(*grpc.ClientConn)).GetMembers(ctx, &pdpb.GetMembersRequest{})
	if err == nil {
		*reply = *r
	}
	return err
}
