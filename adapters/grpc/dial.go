package grpc

import (
	"math"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"

	"github.com/tikvx/tikvx/adapters/dial"
	"github.com/tikvx/tikvx/ports"
)

// Settings of a connection. The windows are as large as client-go's, so that flow control does not slow down a store's
// answers. With fixed windows gRPC does not measure the bandwidth.
const (
	window           = 128 << 20
	keepaliveTime    = 10 * time.Second
	keepaliveTimeout = 3 * time.Second
	// dialTimeout is the time limit for connecting, with the handshakes of TLS and HTTP/2.
	dialTimeout = 2 * ports.SilenceLimit
	// maxWait replaces no time limit. gRPC gets it for connecting, since its timer would count pauses of the process.
	maxWait = 24 * time.Hour
)

func dialOptions(transport dial.Transport) []grpc.DialOption {
	return []grpc.DialOption{
		transport.Option(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.MaxCallSendMsgSize(math.MaxInt32)),
		grpc.WithDisableRetry(), grpc.WithDisableServiceConfig(), grpc.WithIdleTimeout(0),
		grpc.WithInitialWindowSize(window), grpc.WithInitialConnWindowSize(window),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: maxWait}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTimeout}),
	}
}

// dial creates a client connection. gRPC connects when it is first used; the operating system resolves the address at
// each attempt. What is received on the connection's first stream counts as progress. written is called after each
// write to the socket.
func (n *Network) dial(address string, progress *readProgress, written func()) (*grpc.ClientConn, error) {
	track := func(conn net.Conn) net.Conn { return &trackedConn{Conn: conn, progress: progress, written: written} }
	security := grpc.WithTransportCredentials(dial.WrapConns(n.security, track))
	return grpc.NewClient("passthrough:///"+address, append(slices.Clip(n.options), security)...)
}
