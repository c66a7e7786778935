package dial

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
)

// AcceptGzip returns the dial option that decompresses responses, without offering gzip to the server. TiKV 8.5.0 to
// 8.5.2 compresses whether or not the client has offered it (src/server/server.rs: default_compression_algorithm). gRPC
// applies the limit on a message's size while it decompresses.
//
// A decompressor of the application is kept: the option is empty if gzip is registered for the process, and it must
// precede the application's options.
func AcceptGzip() grpc.DialOption {
	if encoding.GetCompressor("gzip") != nil {
		return grpc.EmptyDialOption{}
	}
	//lint:ignore SA1019 the replacement makes every gRPC client and server of the process offer gzip
	return grpc.WithDecompressor(grpc.NewGZIPDecompressor())
}
