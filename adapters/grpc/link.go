package grpc

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"

	"github.com/tikvx/tikvx/adapters/dial"
	"github.com/tikvx/tikvx/adapters/wire"
	"github.com/tikvx/tikvx/ports"
)

// link is one gRPC connection with one BatchCommands stream, a writer and a reader. They end together.
type link struct {
	conn     *conn
	ctx      context.Context
	cancel   context.CancelFunc
	progress readProgress
	// client is set before the stream is opened, and does not change after that.
	client *grpc.ClientConn
	stream grpc.ClientStream

	// The connection's lock guards the fields below.

	slots slots
	// sending are the request ids of the frame that is being passed to gRPC.
	sending []uint64
	// unwritten: gRPC has not written to the socket since it got the last frame.
	unwritten bool
	// unary counts the unary calls without an answer, unaryBytes the bytes of their requests.
	unary, unaryBytes int
	// unbatched are the verbs that are sent as unary calls, because the server has no batch form of them.
	// answeredVerbs are those that the server has answered on the stream, sentVerbs those that were sent on it;
	// VerbNone is a ping.
	unbatched, answeredVerbs, sentVerbs [ports.Verbs]bool
	createdAt                           ports.Instant
	// silentSince is the instant since which nothing has been received although requests have no answer, 0 if none is
	// missing. pingedAt is the instant of the ping during this silence, 0 if there was none. These and probedAt are
	// instants of the connection's listening clock.
	silentSince, pingedAt ports.Instant
	// pingNext: the next frame contains a ping. probing: a probe of the store is in flight; the last one ended at
	// probedAt.
	pingNext, probing bool
	probedAt          ports.Instant
	// seenProgress is the value of progress when something was last received.
	seenProgress uint64
	// served: something has been received from the store. ended: the link has ended, because of cause.
	served, ended bool
	cause         ports.Cause
}

// Limits of one frame: the number of commands, and the size in bytes. A single request may be larger than maxFrame.
const (
	maxBatch = 128
	maxFrame = 256 << 10
)

// newLink returns a link that run has to open.
func newLink(c *conn, now ports.Instant) *link {
	l := &link{conn: c, createdAt: now, unbatched: c.unbatched}
	l.ctx, l.cancel = context.WithCancel(c.context(c.network.ctx))
	return l
}

// run opens the stream and sends queued calls until the link has ended.
func (l *link) run() {
	defer l.cancel()
	c := l.conn
	client, err := c.network.dial(c.address(), &l.progress, l.onWritten)
	if err != nil {
		c.fail(l, malformedAddress)
		return
	}
	defer client.Close()
	l.client = client
	connected := dial.AfterLimit(c.network.clock, dialTimeout, func() { c.fail(l, dialTimedOut(c.address())) })
	l.stream, err = openBatchStream(l.ctx, client)
	connected()
	if err != nil {
		c.fail(l, c.network.dialCause(c.address(), err))
		return
	}
	var reading sync.WaitGroup
	reading.Go(l.read)
	l.write()
	reading.Wait()
}

func openBatchStream(ctx context.Context, cc *grpc.ClientConn) (grpc.ClientStream, error) {
	both := &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}
	return cc.NewStream(ctx, both, wire.BatchCommands, grpc.ForceCodecV2(codec{}))
}

// write sends frames until the link has ended. A frame has the calls that were queued until gRPC began to write the
// last one to the socket: a lone call is sent at once, and the calls of a busy client share frames.
func (l *link) write() {
	for l.awaitWork() {
		frame, unary := l.nextFrame()
		for _, cl := range unary {
			l.callUnary(cl)
		}
		if frame.data == nil {
			continue
		}
		if err := l.stream.SendMsg(&frame); err != nil {
			l.unsent()
			// The reader receives the error that has ended the stream.
			continue
		}
		l.sent()
	}
}

// awaitWork waits until a queued call can be sent or a ping is due. It returns false when the link has ended.
func (l *link) awaitWork() bool {
	c := l.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	for !l.ended && !l.pingNext && (l.unwritten || !l.canSend(c.urgent) && !l.canSend(c.queue)) {
		c.work.Wait()
	}
	return !l.ended
}

// onWritten lets the writer send the next frame, after a write to the socket.
func (l *link) onWritten() {
	c := l.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.unwritten && len(c.urgent)+len(c.queue) > 0 {
		c.work.Signal()
	}
	l.unwritten = false
}

// canSend reports whether the first call of a queue can be sent: on the stream it needs a slot. The lock is held.
func (l *link) canSend(queue []*call) bool {
	return len(queue) > 0 && (!l.slots.full() || !l.batchable(queue[0].verb))
}

// batchable reports whether calls of a verb are sent on the stream. The lock is held.
func (l *link) batchable(verb ports.Verb) bool { return wire.Batchable(verb) && !l.unbatched[verb] }

// nextFrame builds a frame of queued calls, urgent ones first, and of the ping if one is due. Calls that cannot be
// sent on the stream are returned as unary.
func (l *link) nextFrame() (frame outgoing, unary []*call) {
	c := l.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.ended {
		return outgoing{}, nil
	}
	pool := &c.network.frames
	data := pool.Get(0)
	l.sending = l.sending[:0]
	for _, queue := range []*[]*call{&c.urgent, &c.queue} {
		n := 0
		for _, cl := range *queue {
			if !l.batchable(cl.verb) {
				unary, l.unary, n = append(unary, cl), l.unary+1, n+1
				l.unaryBytes += len(cl.body)
				continue
			}
			if len(l.sending) == maxBatch || len(l.sending) > 0 && len(*data)+len(cl.body) > maxFrame {
				break
			}
			id := l.slots.put(cl)
			if id == 0 {
				break
			}
			*data = wire.AppendCommand(*data, cl.verb, cl.body)
			l.sending = append(l.sending, id)
			l.sentVerbs[cl.verb] = true
			n++
		}
		*queue = slices.Delete(*queue, 0, n)
	}
	ids := l.sending
	if l.pingNext {
		l.pingNext = false
		*data = wire.AppendEmpty(*data)
		ids = append(ids, 0) // no call has the id 0
		l.sentVerbs[ports.VerbNone] = true
	}
	if len(ids) == 0 {
		pool.Put(data)
		return outgoing{}, unary
	}
	*data, l.unwritten = wire.AppendIDs(*data, ids), true
	return outgoing{data: data, pool: pool}, unary
}

// isSending reports whether a call is part of the frame that is being passed to gRPC. The lock is held.
func (l *link) isSending(cl *call) bool {
	return slices.ContainsFunc(l.sending, func(id uint64) bool { return l.slots.peek(id) == cl })
}

// sent records that gRPC has accepted the frame. If the link has ended meanwhile, the calls of the frame are Lost.
func (l *link) sent() { l.finishFrame(ports.EventLost) }

// unsent answers the calls of a frame that gRPC has refused. gRPC refuses a frame before it has written any byte of it
// (internal/transport, http2Client.write).
func (l *link) unsent() { l.finishFrame(ports.EventUnsent) }

// finishFrame ends the sending of a frame. Its calls fail if it was not sent, or if the link has ended.
func (l *link) finishFrame(kind ports.EventKind) {
	c := l.conn
	var failed []failure
	c.mu.Lock()
	if l.ended || kind == ports.EventUnsent {
		for _, id := range l.sending {
			if cl := l.slots.take(id); cl != nil {
				failed = append(failed, failure{cl, kind})
			}
		}
	}
	l.sending = l.sending[:0]
	cause := l.cause
	c.mu.Unlock()
	if cause.Kind == ports.CauseNone {
		cause = brokenStream
	}
	postFailures(failed, c.network.clock.Now(), cause)
}

// read receives frames and posts their replies until the stream ends.
func (l *link) read() {
	var frame wire.Frame
	var calls []*call
	var in incoming
	for {
		if err := l.stream.RecvMsg(&in); err != nil {
			l.onStreamEnd(err)
			return
		}
		err := frame.Parse(in.buffer.ReadOnlyData())
		if err == nil {
			calls = l.deliver(&frame, &in, calls[:0])
		}
		// Posted replies have references of their own to the buffer. The reader keeps none while it waits.
		frame.Forget()
		in.buffer.Free()
		in.buffer = nil
		if err != nil {
			l.conn.fail(l, malformedAnswer)
			return
		}
	}
}

// onStreamEnd ends the link because of an error of the stream. Some servers end the stream when they do not support one
// command on it, while they execute the others. It is certain that nothing was executed only if the stream has
// answered nothing, and all commands on it had the same verb.
func (l *link) onStreamEnd(err error) {
	cause := causeOf(err)
	if cause.Kind == ports.CauseUnimplemented {
		l.conn.mu.Lock()
		if l.answeredVerbs != [ports.Verbs]bool{} || countVerbs(&l.sentVerbs) > 1 {
			cause = unknownCommand
		}
		l.conn.mu.Unlock()
	}
	l.conn.fail(l, cause)
}

// countVerbs returns the number of verbs in a set.
func countVerbs(set *[ports.Verbs]bool) int {
	n := 0
	for _, has := range set {
		if has {
			n++
		}
	}
	return n
}

// possiblyUnknown returns the verbs that the server may not support on the stream: those in flight that it has never
// answered there, and those that are not sent there already. The lock is held.
func (l *link) possiblyUnknown() [ports.Verbs]bool {
	verbs := l.unbatched
	l.slots.each(func(cl *call) { verbs[cl.verb] = verbs[cl.verb] || !l.answeredVerbs[cl.verb] })
	return verbs
}

// deliver posts the answers in a frame. Request ids that are not in use belong to calls that have already ended.
func (l *link) deliver(frame *wire.Frame, in *incoming, calls []*call) []*call {
	c := l.conn
	now := c.network.clock.Now()
	c.mu.Lock()
	c.used = now
	for i := range frame.Commands {
		cl := l.slots.take(frame.Commands[i].ID)
		if cl != nil && frame.Commands[i].Empty() && !l.ended {
			// The server has no batch form of the command, and has not executed it.
			l.unbatched[cl.verb] = true
			c.queue = append(c.queue, cl)
			c.work.Signal()
			cl = nil
		}
		if cl != nil {
			l.answeredVerbs[cl.verb] = true
		}
		calls = append(calls, cl)
	}
	l.onFrame(c.listening.Read(now))
	c.onSlotsFreed()
	c.mu.Unlock()
	for i, cl := range calls {
		command := &frame.Commands[i]
		switch {
		case cl == nil:
		case !command.Known || command.Verb != cl.verb:
			cl.fail(ports.EventLost, now, malformedAnswer)
		default:
			cl.reply(command.Body, in, now)
		}
	}
	clear(calls)
	if frame.Feedback != nil {
		c.onFeedback(frame.Feedback, now)
	}
	return calls
}
