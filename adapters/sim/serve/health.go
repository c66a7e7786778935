package serve

import (
	"context"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	health "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// healthPoll is the interval at which a watch of PD's health, or the probe of a hung store, looks for a change.
const healthPoll = 100 * time.Millisecond

// pdHealth implements gRPC's health service for PD. Like etcd, it knows only the empty service name.
type pdHealth struct {
	health.UnimplementedHealthServer
	cluster *Cluster
}

func (h *pdHealth) status(service string) health.HealthCheckResponse_ServingStatus {
	if service != "" {
		return health.HealthCheckResponse_SERVICE_UNKNOWN
	}
	s := health.HealthCheckResponse_NOT_SERVING
	h.cluster.Do(func(w *sim.World) {
		if w.PDStatus() == ports.CauseNone {
			s = health.HealthCheckResponse_SERVING
		}
	})
	return s
}

// Check reports whether PD is serving.
func (h *pdHealth) Check(_ context.Context, req *health.HealthCheckRequest) (*health.HealthCheckResponse, error) {
	s := h.status(req.GetService())
	if s == health.HealthCheckResponse_SERVICE_UNKNOWN {
		return nil, status.Error(codes.NotFound, "unknown service")
	}
	return &health.HealthCheckResponse{Status: s}, nil
}

// Watch sends PD's status, and then each change.
func (h *pdHealth) Watch(
	req *health.HealthCheckRequest, stream grpc.ServerStreamingServer[health.HealthCheckResponse],
) error {
	for last := health.HealthCheckResponse_UNKNOWN; ; {
		if s := h.status(req.GetService()); s != last {
			if err := stream.Send(&health.HealthCheckResponse{Status: s}); err != nil {
				return err
			}
			last = s
		}
		if err := h.cluster.sleep(stream.Context(), healthPoll); err != nil {
			return err
		}
	}
}

// healthCheckMethod is the name of the gRPC health check method.
const healthCheckMethod = "/grpc.health.v1.Health/Check"

// servingResponse is the encoded health check response with status SERVING.
const servingResponse = "\x08\x01"

// serveHealth responds to a store's health check or to GetHealthFeedback.
func (s *storeServer) serveHealth(stream grpc.ServerStream, method string) error {
	if err := s.awaitAlive(stream.Context()); err != nil {
		return err
	}
	resp := []byte(servingResponse)
	if method == wire.GetHealthFeedback {
		resp = wire.HealthFeedbackResponse(s.cluster.healthFeedback(s.id))
	}
	return stream.SendMsg(&resp)
}

// awaitAlive returns nil if the store responds to a simulated probe. It blocks while the store hangs.
func (s *storeServer) awaitAlive(ctx context.Context) error {
	ev := make(eventChan, 1)
	(&storeProbe{ctx: ctx, client: s.cluster.caller, to: s.cluster.endpoint(s.id), sink: ev}).submit()
	got, err := ev.wait(ctx)
	switch {
	case err != nil || got.Cause.Kind == ports.CauseNone:
		return err
	case breaksConnection(got.Cause.Kind):
		return errUnreachable
	}
	return hangUntilDone(ctx)
}

// storeProbe repeats a simulated probe while the store hangs, until ctx is done. A process that resumes responds to the
// pings and health checks that have waited in its sockets.
type storeProbe struct {
	ctx     context.Context
	client  *sim.WallClient
	to, via ports.Endpoint
	tok     ports.Tok
	sink    ports.Sink
}

func (p *storeProbe) submit() {
	if deadline := p.client.Now().Add(healthPoll); p.via.Store != 0 {
		p.client.ProbeVia(p.to, p.via, deadline, p.tok, p)
	} else {
		p.client.Probe(p.to, deadline, p.tok, p)
	}
}

// Post implements [ports.Sink].
func (p *storeProbe) Post(ev ports.Event) {
	if ev.Cause.Kind == ports.CauseTimeout && p.ctx.Err() == nil {
		p.submit()
		return
	}
	p.sink.Post(ev)
}

// healthySlowScore is the slow score of a store whose disk is not slow (TiKV: components/health_controller).
const healthySlowScore = 1

// healthFeedback returns a store's next health feedback.
func (c *Cluster) healthFeedback(id ports.StoreID) *kvrpcpb.HealthFeedback {
	return &kvrpcpb.HealthFeedback{StoreId: uint64(id), FeedbackSeqNo: c.feedbacks.Add(1), SlowScore: healthySlowScore}
}

// feedbackRequest is a GetHealthFeedback command on a BatchCommands stream. It waits for a probe of the store.
type feedbackRequest struct {
	cluster *Cluster
	store   ports.StoreID
	out     *outbox
}

// Post implements [ports.Sink].
func (r feedbackRequest) Post(ev ports.Event) {
	if ev.Cause.Kind != ports.CauseNone {
		r.out.Post(ev)
		return
	}
	r.out.addFeedback(uint64(ev.Tok.Addr), r.cluster.healthFeedback(r.store))
}
