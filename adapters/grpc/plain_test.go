package grpc_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/grpc"
	"github.com/tikvx/tikvx/internal/dial/dialtest"
	"github.com/tikvx/tikvx/ports"
)

// firstDialHangs is a dialer whose first connection is never established.
type firstDialHangs struct {
	*dialtest.Network
	dials atomic.Int32
}

func (d *firstDialHangs) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if d.dials.Add(1) == 1 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return d.Network.DialContext(ctx, network, address)
}

// The store passes its probes, which have connections of their own.
func TestPlainConnectionThatIsNeverEstablishedIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dialer := &firstDialHangs{Network: new(dialtest.Network)}
		to := ports.Endpoint{Store: 1, Address: newMemoryStore(t, dialer.Network).address}
		r, got := newFixture(t, grpc.Config{Dialer: dialer}), make(oneEvent, 1)
		request := &ports.OpaqueRequest{Of: ports.VerbOpaqueStore, Method: healthCheck}
		for began := r.clock.Now(); ; {
			r.network.Submit(to, &ports.Header{}, request, r.clock.Now().Add(50*time.Millisecond), ports.Tok{}, got)
			ev := <-got
			if ev.Kind == ports.EventReply {
				ev.Lease.Release()
				return
			}
			require.Equal(t, ports.EventUnsent, ev.Kind)
			require.Less(t, r.clock.Now().Sub(began), 2*time.Second)
		}
	})
}
