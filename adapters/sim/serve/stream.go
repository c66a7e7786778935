package serve

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// serveOther serves a method that is no unary command of package ports: the coprocessor's stream, or a method of the
// simulated stores (see [sim.World.InstallMethod]). On the wire a unary call is a stream with one reply.
func (s *storeServer) serveOther(stream grpc.ServerStream, method string) error {
	var m sim.Method
	found := method == wire.CoprocessorStream
	if !found {
		s.cluster.wall.Do(func(w *sim.World) { m, found = w.Method(method) })
	}
	if !found {
		return status.Error(codes.Unimplemented, "the simulated store has no "+method)
	}
	var body []byte
	if err := stream.RecvMsg(&body); err != nil {
		return err
	}
	if method == wire.CoprocessorStream {
		r, err := s.decode(ports.VerbCoprocessor, body)
		if err != nil {
			return err
		}
		return s.relay(stream, r, encode)
	}
	req := ports.OpaqueRequest{Of: ports.VerbOpaqueStore, Method: method}
	if m.Header != 0 {
		req.Of, req.HeaderField, req.FaultField = ports.VerbOpaqueRead, uint32(m.Header), uint32(m.Fault)
		if m.Writes {
			req.Of = ports.VerbOpaqueWrite
		}
	}
	r, err := s.checkRequest(wire.DecodeOpaqueRequest(req, body))
	if err != nil {
		return err
	}
	return s.relay(stream, r, func(ev *ports.Event) []byte {
		return wire.AppendOpaqueReply(nil, req.FaultField, ev.Reply.(*ports.OpaqueReply))
	})
}

// relay opens a simulated stream and sends its replies.
func (s *storeServer) relay(stream grpc.ServerStream, r wire.Request, encode func(*ports.Event) []byte) error {
	c, ctx := s.cluster, stream.Context()
	to, via, err := s.destination(ctx)
	if err != nil {
		return err
	}
	r.Header.Via = via
	simulated := c.caller.Open(to, &r.Header, r.Request)
	defer func() { simulated.Cancel() }()
	for {
		next := make(eventChan, 1)
		simulated.More(ports.Never, ports.Tok{}, next)
		switch ev, err := next.wait(ctx); {
		case err != nil:
			return err
		case ev.EndOfStream:
			return nil
		case ev.Kind == ports.EventReply:
			reply := encode(&ev)
			if err := stream.SendMsg(&reply); err != nil {
				return err
			}
		case ev.Cause.Kind == ports.CauseUnimplemented:
			return status.Error(codes.Unimplemented, ev.Cause.Text)
		case ev.Cause.Kind == ports.CauseRejected:
			return status.Error(codes.Unknown, ev.Cause.Text)
		case breaksConnection(ev.Cause.Kind):
			return errUnreachable
		case ev.Kind == ports.EventUnsent: // the real request has reached the server, although the simulated store hangs
			simulated = c.caller.Open(to, &r.Header, r.Request)
		default:
			return hangUntilDone(ctx)
		}
	}
}
