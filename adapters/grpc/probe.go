package grpc

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/dial"
	"github.com/tikvx/tikvx/ports"
)

// Probe implements [ports.Network] with a gRPC health check over a separate connection.
func (n *Network) Probe(to ports.Endpoint, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	n.startProbe(path{to: to}, deadline, tok, sink)
}

// startProbe probes a path in a new goroutine, and posts the result.
func (n *Network) startProbe(p path, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	timeout := deadline.Sub(n.clock.Now())
	started := n.start(func() {
		cause, connecting := n.probe(p, timeout)
		if cause.Kind == ports.CauseNone {
			n.resetBackoff(p)
		}
		sink.Post(ports.Event{Kind: ports.EventProbed, Tok: tok, Now: n.clock.Now(), Cause: cause, Connecting: connecting})
	})
	if !started {
		sink.Post(failureEvent(ports.EventProbed, tok, n.clock.Now(), networkClosed))
	}
}

// resetBackoff cancels the reconnect backoff of a store that has passed a probe.
func (n *Network) resetBackoff(p path) {
	n.mu.RLock()
	c := n.conns[p]
	n.mu.RUnlock()
	if c != nil {
		c.mu.Lock()
		c.failures, c.retryAt = 0, 0
		c.mu.Unlock()
	}
}

// probe returns the zero cause if the store is serving. It returns CauseRejected if the store reports NOT_SERVING or
// SERVICE_UNKNOWN; TiKV reports the latter while one of its modules is stuck (components/health_controller). A store
// that responds but has no health service counts as serving.
//
// The timeout begins with the health check, so that a pause of the process before the check does not fail the probe.
// connecting is the value for [ports.Event].Connecting.
func (n *Network) probe(p path, timeout time.Duration) (cause ports.Cause, connecting bool) {
	p.lane = 0
	cc, err := n.acquire(p, forProbes)
	if err != nil {
		return malformedAddress, false
	}
	cause = n.checkHealth(p, cc.ClientConn, timeout)
	connecting = cause.Kind == ports.CauseTimeout && n.advancing(cc)
	// A server that keeps reporting that it does not serve may not be the store.
	trusted := cause.Kind == ports.CauseNone || n.clock.Now().Sub(cc.createdAt) < ports.ConnectLimit
	n.release(cc, connecting || cc.slow && probeAnswered(cause) && trusted)
	return cause, connecting
}

// checkHealth sends the request of a probe.
func (n *Network) checkHealth(p path, cc *grpc.ClientConn, timeout time.Duration) ports.Cause {
	var resp *healthpb.HealthCheckResponse
	err := n.call(p.context(n.ctx), timeout, func(ctx context.Context) (err error) {
		if p.forwarded() {
			return n.ping(ctx, cc)
		}
		resp, err = healthpb.NewHealthClient(cc).Check(ctx, &healthpb.HealthCheckRequest{})
		return err
	})
	switch {
	case n.ctx.Err() != nil:
		return networkClosed
	case err == nil && resp.GetStatus() == healthpb.HealthCheckResponse_NOT_SERVING:
		return ports.Cause{Kind: ports.CauseRejected, Text: "the store reports that it is not serving"}
	case err == nil && resp.GetStatus() == healthpb.HealthCheckResponse_SERVICE_UNKNOWN:
		return ports.Cause{Kind: ports.CauseRejected, Text: "the store reports that it is not healthy"}
	case err == nil, !p.forwarded() && (status.Code(err) == codes.Unimplemented || status.Code(err) == codes.NotFound):
		return ports.Cause{}
	}
	return n.dialCause(p.address(), err)
}

// verifyInterval is the time between two calls of [Network.verify] for a channel, and also their timeout.
const verifyInterval = 10 * time.Second

// verify reports whether a health check over a channel that is in use gets a response.
func (n *Network) verify(c *channel) bool {
	return probeAnswered(n.checkHealth(c.key.path, c.ClientConn, verifyInterval))
}

// probeAnswered reports whether a probe's cause shows that the store responded, even with an error.
func probeAnswered(cause ports.Cause) bool {
	switch cause.Kind {
	case ports.CauseNone, ports.CauseRejected, ports.CauseUnimplemented, ports.CauseOtherCluster:
		return true
	default:
		return false
	}
}

// call runs an RPC with a timeout, which process pauses extend slightly (see [dial.Limit]).
func (n *Network) call(ctx context.Context, timeout time.Duration, call func(context.Context) error) error {
	return dial.Within(ctx, n.clock, min(timeout, maxWait), call)
}
