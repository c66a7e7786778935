package grpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/tikvx/tikvx/adapters/wire"
	"github.com/tikvx/tikvx/ports"
)

var _ ports.Forwarder = (*Network)(nil)

// path is a store, and the proxy through which it is reached; via is zero if there is none.
type path struct{ to, via ports.Endpoint }

func (p path) forwarded() bool { return p.via.Address != "" }

// address is where the connection goes.
func (p path) address() string {
	if p.forwarded() {
		return p.via.Address
	}
	return p.to.Address
}

// context returns the context for calls and streams on the path. Its metadata tells the proxy where they go.
func (p path) context(parent context.Context) context.Context {
	if !p.forwarded() {
		return parent
	}
	return metadata.AppendToOutgoingContext(parent, wire.ForwardedHost, p.to.Address)
}

// ProbeVia implements [ports.Forwarder], over a connection of its own.
func (n *Network) ProbeVia(to, via ports.Endpoint, deadline ports.Instant, tok ports.Tok, sink ports.Sink) {
	n.startProbe(path{to: to, via: via}, deadline, tok, sink)
}

// ping sends a command without content on a new stream, and waits for the answer. It is the probe of a forwarded path:
// a proxy answers health checks itself.
func (n *Network) ping(ctx context.Context, cc *grpc.ClientConn) error {
	stream, err := openBatchStream(ctx, cc)
	if err != nil {
		return err
	}
	data := n.frames.Get(0)
	*data = wire.AppendIDs(wire.AppendEmpty(*data), []uint64{0})
	_ = stream.SendMsg(&outgoing{data: data, pool: &n.frames}) // RecvMsg returns the reason of a failure
	var in incoming
	if err := stream.RecvMsg(&in); err != nil {
		return err
	}
	in.buffer.Free()
	return nil
}
