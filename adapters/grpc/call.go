package grpc

import (
	"google.golang.org/grpc/mem"

	"github.com/tikvx/tikvx/adapters/dial"
	"github.com/tikvx/tikvx/adapters/wire"
	"github.com/tikvx/tikvx/ports"
)

// call is one request from Submit to its answer: queued, then in a slot, then answered. The decoded reply uses its
// memory, which returns to the pool when the reply is released.
type call struct {
	network  *Network
	verb     ports.Verb
	urgent   bool
	tok      ports.Tok
	sink     ports.Sink
	deadline ports.Instant
	// limit replaces the deadline once the request is sent.
	limit dial.Limit
	// body is the encoded request. It is kept until the answer comes: if the server has no batch form of the command,
	// the request is sent again as a unary call.
	body []byte

	decoder wire.Decoder
	// answer is the encoded reply, a part of received, which holds the bytes that the decoded reply refers to.
	answer   []byte
	received mem.Buffer
}

// maxKeptBody is the capacity of the largest body whose memory is reused.
const maxKeptBody = 64 << 10

// reply decodes an answer and posts it. body is a part of the message.
func (c *call) reply(body []byte, in *incoming, now ports.Instant) {
	reply, err := c.decoder.Decode(c.verb, body)
	if err != nil {
		c.fail(ports.EventLost, now, malformedAnswer)
		return
	}
	if in.owns(body) {
		c.decoder.Own()
	}
	in.buffer.Ref()
	c.answer, c.received = body, in.buffer
	c.sink.Post(ports.Event{Kind: ports.EventReply, Tok: c.tok, Now: now, Reply: reply, Lease: c})
}

// Release implements [ports.Lease].
func (c *call) Release() {
	c.received.Free()
	c.recycle()
}

// Expense implements [ports.Metered].
func (c *call) Expense() ports.Expense {
	e := ports.Expense{Sent: len(c.body), Received: len(c.answer)}
	wire.StoreTimes(c.verb, c.answer, &e)
	return e
}

// fail posts that the call has no answer.
func (c *call) fail(kind ports.EventKind, now ports.Instant, cause ports.Cause) {
	sink, ev := c.sink, unanswered(kind, c.tok, now, cause)
	c.recycle()
	sink.Post(ev)
}

// recycle returns the call to the pool.
func (c *call) recycle() {
	c.decoder.Forget()
	c.answer, c.received, c.sink = nil, nil, nil
	if cap(c.body) > maxKeptBody {
		c.body = nil
	}
	c.network.calls.Put(c)
}

func unanswered(kind ports.EventKind, tok ports.Tok, now ports.Instant, cause ports.Cause) ports.Event {
	return ports.Event{Kind: kind, Tok: tok, Now: now, Cause: cause}
}

// failure is a call that ends without an answer. Failures are collected under a lock and posted after its release.
type failure struct {
	call *call
	kind ports.EventKind
}

func postFailures(list []failure, now ports.Instant, cause ports.Cause) {
	for _, f := range list {
		f.call.fail(f.kind, now, cause)
	}
}
