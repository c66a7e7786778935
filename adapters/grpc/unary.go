package grpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tikvx/tikvx/adapters/wire"
	"github.com/tikvx/tikvx/ports"
)

// callUnary makes a call outside the stream, on a goroutine of its own.
func (l *link) callUnary(cl *call) {
	if l.conn.network.start(func() { l.finishUnary(cl) }) {
		return
	}
	now := l.conn.network.clock.Now()
	l.endUnary(cl, now, false)
	cl.fail(ports.EventUnsent, now, networkClosed)
}

// finishUnary sends the request of a unary call and posts the result.
func (l *link) finishUnary(cl *call) {
	in := incoming{alone: true}
	kind := ports.EventUnsent
	n := l.conn.network
	err := n.call(l.ctx, cl.deadline.Sub(n.clock.Now()), func(ctx context.Context) (err error) {
		kind, err = l.exchange(ctx, cl, &in)
		return err
	})
	now := l.conn.network.clock.Now()
	cause := l.endUnary(cl, now, answeredByStore(err))
	switch {
	case err == nil:
		cl.reply(in.buffer.ReadOnlyData(), &in, now)
		in.buffer.Free()
	case cause.Kind != ports.CauseNone:
		cl.fail(kind, now, cause)
	default:
		cl.fail(kind, now, causeOf(err))
	}
}

// exchange sends a request outside the stream and waits for the reply. Nothing is sent unless NewStream succeeds;
// after that gRPC does not report whether the request was sent.
func (l *link) exchange(ctx context.Context, cl *call, in *incoming) (ports.EventKind, error) {
	n := l.conn.network
	stream, err := l.client.NewStream(ctx, &grpc.StreamDesc{}, wire.Method(cl.verb), grpc.ForceCodecV2(codec{}))
	if err != nil {
		return ports.EventUnsent, err
	}
	data := n.frames.Get(len(cl.body))
	copy(*data, cl.body)
	if err := stream.SendMsg(&outgoing{data: data, pool: &n.frames}); err != nil {
		return ports.EventLost, err
	}
	return ports.EventLost, stream.RecvMsg(in)
}

// answeredByStore reports whether a unary call ended with an answer of the store, which may be an error.
func answeredByStore(err error) bool {
	switch status.Code(err) {
	case codes.Canceled, codes.DeadlineExceeded, codes.Unavailable:
		return false
	default:
		return true
	}
}

// endUnary records the end of a unary call, and returns the cause if the link has ended. A server that ended the
// stream with CauseUnimplemented may have executed unary calls, so that their cause is unknownCommand.
func (l *link) endUnary(cl *call, now ports.Instant, answered bool) ports.Cause {
	c := l.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	l.unary--
	l.unaryBytes -= len(cl.body)
	c.used = now
	if answered {
		l.served = true
	}
	if l.cause.Kind == ports.CauseUnimplemented {
		return unknownCommand
	}
	return l.cause
}
