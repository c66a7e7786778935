package grpc

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/dial"
	"github.com/tikvx/tikvx/ports"
)

// Probe implements [ports.Network] by gRPC's health check, over a connection of its own.
func (n *Network) Probe(to ports.Endpoint, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	n.startProbe(path{to: to}, deadline, tok, sink)
}

// startProbe probes a path on a goroutine of its own, and posts the result.
func (n *Network) startProbe(p path, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	timeout := deadline.Sub(n.clock.Now())
	started := n.start(func() {
		cause := n.probe(p, timeout)
		if cause.Kind == ports.CauseNone {
			n.resetRetry(p)
		}
		sink.Post(ports.Event{Kind: ports.EventProbed, Tok: tok, Now: n.clock.Now(), Cause: cause})
	})
	if !started {
		sink.Post(unanswered(ports.EventProbed, tok, n.clock.Now(), networkClosed))
	}
}

// resetRetry ends the pause before the next link to a store that has answered a probe.
func (n *Network) resetRetry(p path) {
	n.mu.RLock()
	c := n.conns[p]
	n.mu.RUnlock()
	if c != nil {
		c.mu.Lock()
		c.failures, c.retryAt = 0, 0
		c.mu.Unlock()
	}
}

// probe returns the zero cause if the store is serving. The cause is CauseRejected if the store reports that it is
// not, or that its status is unknown, as TiKV does while one of its modules is stuck (components/health_controller). A
// store without a health service has answered, and counts as serving.
//
// The timeout begins with the health check, so that a pause of the process before it does not fail the probe.
func (n *Network) probe(p path, timeout time.Duration) ports.Cause {
	cc, err := n.dial(p.address(), new(readProgress), func() {})
	if err != nil {
		return malformedAddress
	}
	defer cc.Close()
	var answer *healthpb.HealthCheckResponse
	err = n.call(p.context(n.ctx), timeout, func(ctx context.Context) (err error) {
		if p.forwarded() {
			return n.ping(ctx, cc)
		}
		answer, err = healthpb.NewHealthClient(cc).Check(ctx, &healthpb.HealthCheckRequest{})
		return err
	})
	switch {
	case n.ctx.Err() != nil:
		return networkClosed
	case err == nil && answer.GetStatus() == healthpb.HealthCheckResponse_NOT_SERVING:
		return ports.Cause{Kind: ports.CauseRejected, Text: "the store reports that it is not serving"}
	case err == nil && answer.GetStatus() == healthpb.HealthCheckResponse_SERVICE_UNKNOWN:
		return ports.Cause{Kind: ports.CauseRejected, Text: "the store reports that it is not healthy"}
	case err == nil, !p.forwarded() && (status.Code(err) == codes.Unimplemented || status.Code(err) == codes.NotFound):
		return ports.Cause{}
	}
	return n.dialCause(p.address(), err)
}

// answered reports whether the store has answered a probe, even if with an error.
func answered(cause ports.Cause) bool {
	switch cause.Kind {
	case ports.CauseNone, ports.CauseRejected, ports.CauseUnimplemented, ports.CauseOtherCluster:
		return true
	default:
		return false
	}
}

// call makes a unary call that ends at its timeout, or a little later if the process has paused.
func (n *Network) call(ctx context.Context, timeout time.Duration, call func(context.Context) error) error {
	return dial.Within(ctx, n.clock, min(timeout, maxWait), call)
}
