package main

import (
	"context"
	"slices"
	"sync"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// unaryNetwork sends each request to one store as a unary gRPC call. If a request crashes the store, the error is
// therefore reported for that request.
type unaryNetwork struct {
	conn    *grpc.ClientConn
	cluster uint64
	clock   ports.Timers
	calls   sync.WaitGroup
}

var _ ports.Network = (*unaryNetwork)(nil)

func newUnaryNetwork(address string, cluster uint64, clock ports.Timers) (*unaryNetwork, error) {
	conn, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	return &unaryNetwork{conn: conn, cluster: cluster, clock: clock}, nil
}

func (u *unaryNetwork) close() {
	_ = u.conn.Close() // also ends the calls in flight
	u.calls.Wait()
}

// Submit implements [ports.Network].
func (u *unaryNetwork) Submit(
	_ ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant, tok ports.Tok, sink ports.Sink,
) {
	verb := req.Verb()
	body := withOrigin(new(wire.Encoder).Append(nil, u.cluster, hdr, req))
	u.calls.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), deadline.Sub(u.clock.Now()))
		defer cancel()
		ev := ports.Event{Kind: ports.EventLost, Tok: tok, Now: u.clock.Now()}
		var answer []byte
		err := u.conn.Invoke(ctx, wire.Method(verb), &body, &answer, grpc.ForceCodecV2(passthroughCodec{}))
		if err == nil {
			ev.Reply, err = new(wire.Decoder).Decode(verb, answer)
		}
		if ev.Kind = ports.EventReply; err != nil {
			ev.Kind, ev.Reply = ports.EventLost, nil
			ev.Cause = ports.Cause{Kind: ports.CauseRejected, Text: status.Code(err).String()}
		}
		sink.Post(ev)
	})
}

// withOrigin sets the request origin to TiDB in the request's context, the first field of the request. For other
// origins, TiKV rejects CheckTxnStatus and ScanLock with a timestamp ahead of PD's
// (components/concurrency_manager/src/lib.rs).
func withOrigin(body []byte) []byte {
	const contextField, originField = 1, 29
	start := len(protowire.AppendTag(nil, contextField, protowire.BytesType))
	header, n := protowire.ConsumeBytes(body[start:])
	header = protowire.AppendTag(slices.Clip(header), originField, protowire.VarintType)
	header = protowire.AppendVarint(header, uint64(kvrpcpb.RequestOrigin_RequestOriginTiDB))
	return append(protowire.AppendBytes(slices.Clip(body[:start]), header), body[start+n:]...)
}

// Probe implements [ports.Network]; scripts do not probe.
func (u *unaryNetwork) Probe(_ ports.Endpoint, _ ports.Instant, tok ports.Tok, sink ports.Sink) {
	sink.Post(ports.Event{Kind: ports.EventProbed, Tok: tok, Now: u.clock.Now()})
}

// Watch implements [ports.Network].
func (u *unaryNetwork) Watch(ports.Sink) {}

// Forget implements [ports.Network].
func (u *unaryNetwork) Forget(ports.Endpoint) {}

// passthroughCodec is a gRPC codec for messages that are already encoded.
type passthroughCodec struct{}

// Marshal implements encoding.CodecV2.
func (passthroughCodec) Marshal(v any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(*v.(*[]byte))}, nil
}

// Unmarshal implements encoding.CodecV2.
func (passthroughCodec) Unmarshal(data mem.BufferSlice, v any) error {
	*v.(*[]byte) = data.Materialize()
	return nil
}

// Name implements encoding.CodecV2.
func (passthroughCodec) Name() string { return "proto" }
