package grpc

import (
	"google.golang.org/grpc/mem"

	"github.com/tikvx/tikvx/internal/dial"
	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// call tracks one request from Submit until it completes: first in a queue, then in a slot while it is in flight. The
// decoded reply uses the call's memory, so the call returns to the pool only when the reply is released.
type call struct {
	network  *Network
	verb     ports.Verb
	urgent   bool
	tok      ports.Tok
	sink     ports.Sink
	deadline ports.Instant
	// limit replaces deadline once the request is sent. Unlike deadline, limit is extended by process pauses.
	limit dial.Limit
	// body is the encoded request. It is kept until the response arrives: if the server has no batch form of the command,
	// the request is sent again as a unary call.
	body []byte
	// load is the call's share of the load of lane. lane is nil once the call has its result.
	lane *conn
	load int64

	decoder wire.Decoder
	// response is the encoded reply, a slice of received. The decoded reply refers to the bytes in received.
	response []byte
	received mem.Buffer
}

// maxKeptBody is the maximum capacity of a body buffer that is always kept for reuse. A buffer of up to maxKeptFrame is
// kept only while it is used for long requests, so that short ones do not pin its memory.
const maxKeptBody = 64 << 10

// reply decodes a response and posts it to the call's sink. body is a slice of the message in.
func (c *call) reply(body []byte, in *incoming, now ports.Instant) {
	c.removeLoad()
	c.network.replySizes.record(c.verb, len(body))
	reply, err := c.decoder.Decode(c.verb, body)
	if err != nil {
		c.fail(ports.EventLost, now, malformedResponse)
		return
	}
	if in.owns(body) {
		c.decoder.Own()
	}
	in.buffer.Ref()
	c.response, c.received = body, in.buffer
	c.sink.Post(ports.Event{Kind: ports.EventReply, Tok: c.tok, Now: now, Reply: reply, Lease: c})
}

// Release implements [ports.Lease].
func (c *call) Release() {
	c.received.Free()
	c.recycle()
}

// Expense implements [ports.Metered].
func (c *call) Expense() ports.Expense {
	e := ports.Expense{Sent: len(c.body), Received: len(c.response)}
	wire.StoreTimes(c.verb, c.response, &e)
	return e
}

// fail posts an event that the call ended without a response, and recycles the call.
func (c *call) fail(kind ports.EventKind, now ports.Instant, cause ports.Cause) {
	c.removeLoad()
	sink, ev := c.sink, failureEvent(kind, c.tok, now, cause)
	c.recycle()
	sink.Post(ev)
}

// recycle returns the call to the pool.
func (c *call) recycle() {
	c.decoder.Forget()
	c.response, c.received, c.sink = nil, nil, nil
	if cap(c.body) > maxKeptFrame || cap(c.body) > maxKeptBody && len(c.body) <= maxKeptBody {
		c.body = nil
	}
	c.network.calls.Put(c)
}

func failureEvent(kind ports.EventKind, tok ports.Tok, now ports.Instant, cause ports.Cause) ports.Event {
	return ports.Event{Kind: kind, Tok: tok, Now: now, Cause: cause}
}

// failure is a call that ends without a response. Failures are collected under conn.mu and posted after it is released.
type failure struct {
	call *call
	kind ports.EventKind
}

func postFailures(list []failure, now ports.Instant, cause ports.Cause) {
	for _, f := range list {
		f.call.fail(f.kind, now, cause)
	}
}
