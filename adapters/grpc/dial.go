package grpc

import (
	"cmp"
	"compress/gzip"
	"math"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/keepalive"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/ports"
)

// Connection settings. The flow control windows are as large as client-go's, so that they do not throttle a store's
// responses: they allow 4 GB/s at a round trip of 30 ms. Fixed windows also turn off gRPC's bandwidth estimation.
const (
	window           = 128 << 20
	keepaliveTime    = 10 * time.Second
	keepaliveTimeout = 3 * time.Second
	// dialTimeout is how long requests wait for a connection, including the TLS and HTTP/2 handshakes.
	dialTimeout = 2 * ports.SilenceLimit
	// maxWait is an effectively infinite timeout. It disables gRPC's own connect timeout, which would count process
	// pauses.
	maxWait = 24 * time.Hour
	// maxStreams is the maximum number of feeds or calls on a connection whose streams can stay open indefinitely. gRPC
	// makes streams beyond the server's limit wait. TiKV allows 1,024 (server.grpc-concurrent-stream), but a proxy may
	// allow only the 100 that HTTP/2 recommends (RFC 9113, section 6.5.2). One is left for the health check.
	maxStreams = 100 - 1
)

func dialOptions(transport dial.Transport, cfg *Config) []grpc.DialOption {
	options := []grpc.DialOption{
		transport.Option(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.MaxCallSendMsgSize(math.MaxInt32)),
		grpc.WithDisableRetry(), grpc.WithDisableServiceConfig(), grpc.WithIdleTimeout(0),
		grpc.WithInitialWindowSize(window), grpc.WithInitialConnWindowSize(window),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: maxWait}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{
			Time: cmp.Or(cfg.KeepaliveInterval, keepaliveTime), Timeout: cmp.Or(cfg.KeepaliveTimeout, keepaliveTimeout),
		}),
	}
	if cfg.Compression {
		options = append(options, gzipOptions()...)
	}
	if cfg.DialOptions != nil {
		options = slices.Concat(*cfg.DialOptions, options)
	}
	return slices.Insert(options, 0, dial.AcceptGzip())
}

// gzipOptions returns the options that compress the messages of one connection. They are deprecated in favour of
// package encoding/gzip, but importing that package would make every gRPC client and server of the process offer gzip.
// gRPC supports them in all versions 1.x.
func gzipOptions() []grpc.DialOption {
	//lint:ignore SA1019 the replacement is global
	compressor, _ := grpc.NewGZIPCompressorWithLevel(gzip.BestSpeed) // the level is valid
	//lint:ignore SA1019 the replacement is global
	return []grpc.DialOption{grpc.WithCompressor(compressor), grpc.WithDecompressor(grpc.NewGZIPDecompressor())}
}
