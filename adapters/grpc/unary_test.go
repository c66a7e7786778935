package grpc_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/porttest"
)

// A server that shuts down gracefully accepts no new call, but responds on the open stream.
func TestFailedUnaryCallAfterGoAwaySparesWritesInFlight(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *store, r *fixture) {
		require.Equal(t, ports.EventReply, r.send(s.address, get("k"), time.Second).Kind)
		s.hang()
		write := make(porttest.Mailbox, 1)
		r.network.Submit(ports.Endpoint{Store: 1, Address: s.address}, &header, &ports.RawPutRequest{Key: []byte("k")},
			r.clock.Now().Add(time.Minute), ports.Tok{}, write)
		go s.server.GracefulStop()
		synctest.Wait()
		unary := r.send(s.address, &ports.RawGetKeyTTLRequest{Key: []byte("k")}, 100*time.Millisecond)
		s.resume()
		require.Equal(t, ports.EventUnsent, unary.Kind)
		ev := write.Next(t)
		require.Equal(t, ports.EventReply, ev.Kind, ev.Cause.Text)
	})
}
