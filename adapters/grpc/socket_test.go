package grpc

import (
	"context"
	"net"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tikvx/tikvx/internal/dial/dialtest"
)

// admitAtOnce is an interceptor that opens a stream whatever the state of the connection.
func admitAtOnce(
	context.Context, *grpc.StreamDesc, *grpc.ClientConn, string, grpc.Streamer, ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return struct{ grpc.ClientStream }{}, nil
}

func TestSocketIsNotLostIfItsFirstStreamOpensBeforeReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory := new(dialtest.Network)
		listener, server := memory.Listen(), grpc.NewServer()
		defer server.Stop()
		cc, err := grpc.NewClient("passthrough:///"+listener.Addr().String(),
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStreamInterceptor(admitAtOnce),
			grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
				return memory.DialContext(ctx, "tcp", address)
			}))
		require.NoError(t, err)
		defer cc.Close()
		c := &channel{ClientConn: cc}
		c.Connect()
		synctest.Wait()
		opened := make(chan error, 1)
		go func() {
			_, err := c.openStream(t.Context(), &grpc.StreamDesc{}, "/test.Test/Echo")
			opened <- err
		}()
		synctest.Wait()
		require.True(t, c.checkSocket(), "while connecting")

		go func() { _ = server.Serve(listener) }()
		require.NoError(t, <-opened)
		require.True(t, c.checkSocket(), "when ready")

		server.Stop()
		synctest.Wait()
		require.False(t, c.checkSocket(), "after the server has closed the socket")
	})
}
