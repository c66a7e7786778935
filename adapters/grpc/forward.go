package grpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

var _ ports.Forwarder = (*Network)(nil)

// path is the route to a store: the target store to, and the proxy store via, which is zero for a direct connection.
type path struct {
	to, via ports.Endpoint
	// lane distinguishes the connections on one route. It is 0 for the first.
	lane int
}

func (p path) forwarded() bool { return p.via.Address != "" }

// includes reports whether an endpoint is the path's target or its proxy.
func (p path) includes(e ports.Endpoint) bool { return p.to == e || p.forwarded() && p.via == e }

// address returns the address to dial: the proxy's if requests are forwarded, otherwise the target's.
func (p path) address() string {
	if p.forwarded() {
		return p.via.Address
	}
	return p.to.Address
}

// context returns the context for calls and streams on the path. With a proxy, its metadata holds the target's address.
func (p path) context(parent context.Context) context.Context {
	if !p.forwarded() {
		return parent
	}
	return metadata.AppendToOutgoingContext(parent, wire.ForwardedHost, p.to.Address)
}

// ProbeVia implements [ports.Forwarder], over a separate connection.
func (n *Network) ProbeVia(to, via ports.Endpoint, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	n.startProbe(path{to: to, via: via}, deadline, tok, sink)
}

// ping sends an empty command on a new stream and waits for the response. Forwarded paths are probed this way, because
// a proxy answers gRPC health checks itself instead of forwarding them.
func (n *Network) ping(ctx context.Context, cc *grpc.ClientConn) error {
	stream, err := openBatchStream(ctx, cc)
	if err != nil {
		return err
	}
	data := n.frames.Get(0)
	*data = wire.AppendIDs(wire.AppendEmpty(*data), []uint64{0})
	_ = stream.SendMsg(&outgoing{data: data, pool: &n.frames}) // if the send fails, RecvMsg returns the error
	var in incoming
	if err := stream.RecvMsg(&in); err != nil {
		return err
	}
	in.buffer.Free()
	return nil
}
