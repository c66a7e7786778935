package pd

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/internal/dial"
)

// After a GOAWAY, gRPC dials again for new calls, but the timestamp stream stays on the old socket. A grpc-go server
// stops responding on that socket a second before it closes it (internal/transport, NewServerTransport), which would
// stall every transaction. The stream is therefore replaced as soon as the server responds on the new socket.

// redialCheckInterval is the time between two health checks of a new socket that does not serve yet.
const redialCheckInterval = time.Second

// watchGoAway calls cancel with errOutdatedStream when a stream that has just been opened on conn can move to a new
// socket. stop ends the watch, and waits for its goroutine.
func (m *members) watchGoAway(conn *grpc.ClientConn, cancel context.CancelCauseFunc) (stop func()) {
	ctx, end := context.WithCancel(m.ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		conn.WaitForStateChange(ctx, connectivity.Connecting) // gRPC admits a stream just before it reports Ready
		conn.WaitForStateChange(ctx, connectivity.Ready)
		for ctx.Err() == nil {
			if m.serves(ctx, conn) {
				cancel(errOutdatedStream)
				return
			}
			dial.Sleep(ctx, redialCheckInterval)
		}
	})
	return func() {
		end()
		watching.Wait()
	}
}

// serves reports whether the server of conn passes a health check. One without a health service counts as serving.
func (m *members) serves(ctx context.Context, conn *grpc.ClientConn) bool {
	var resp *healthpb.HealthCheckResponse
	err := dial.Within(ctx, m.clock, m.timeout, func(ctx context.Context) (err error) {
		resp, err = healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{}, grpc.WaitForReady(true))
		return err
	})
	return resp.GetStatus() == healthpb.HealthCheckResponse_SERVING || status.Code(err) == codes.Unimplemented
}
