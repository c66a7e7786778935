package porttest

import (
	"bytes"
	"testing"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// rpcMode is how gRPC sends a test's requests: batched on the BatchCommands stream, or as unary calls. Commands that
// BatchCommands does not support are always unary.
type rpcMode bool

const (
	batched rpcMode = false
	unary   rpcMode = true
)

func (w rpcMode) String() string {
	if w == unary {
		return "alone"
	}
	return "on the stream"
}

// noValue is a value that no key has.
var noValue = []byte("porttest: no value")

// write returns a request that writes a key. In unary mode it is a compare-and-swap that succeeds only if the key is
// absent.
func (w rpcMode) write(key, value string) ports.Request {
	if w == unary {
		return &ports.RawCompareAndSwapRequest{Key: []byte(key), Value: []byte(value), PreviousAbsent: true}
	}
	return &ports.RawPutRequest{Key: []byte(key), Value: []byte(value)}
}

// read returns a request that reads a key. In unary mode it is a compare-and-swap that always fails and returns the
// current value.
func (w rpcMode) read(key string) ports.Request {
	if w == unary {
		return &ports.RawCompareAndSwapRequest{Key: []byte(key), Value: noValue, Previous: noValue}
	}
	return &ports.RawGetRequest{Key: []byte(key)}
}

func (r *NetworkRig) submit(req ports.Request, deadline time.Duration, tok ports.Tok, sink ports.Sink) {
	r.Network.Submit(r.Endpoint, &r.Header, req, r.Clock.Now().Add(deadline), tok, sink)
}

func (r *NetworkRig) put(key, value string, deadline time.Duration, tok ports.Tok, sink ports.Sink) {
	r.submit(r.mode.write("porttest/"+key, value), deadline, tok, sink)
}

func (r *NetworkRig) get(key string, deadline time.Duration, tok ports.Tok, sink ports.Sink) {
	r.submit(r.mode.read("porttest/"+key), deadline, tok, sink)
}

// expectValue checks that ev is a successful reply to a read, and returns the value, or "" if the key is absent.
func expectValue(t *testing.T, ev ports.Event) string {
	t.Helper()
	if ev.Kind == ports.EventReply && ev.Reply.Region() == nil {
		switch reply := ev.Reply.(type) {
		case *ports.RawGetReply:
			if reply.Text == "" && reply.NotFound == (len(reply.Value) == 0) {
				return string(reply.Value)
			}
		case *ports.RawCompareAndSwapReply:
			if reply.Text == "" && !reply.Succeeded && reply.PreviousAbsent == (len(reply.Previous) == 0) {
				return string(reply.Previous)
			}
		}
	}
	t.Fatalf("not a value but %s %T", describeEvents([]ports.Event{ev}), ev.Reply)
	return ""
}

// expectWritten checks that ev is a successful reply to a write.
func expectWritten(t *testing.T, ev ports.Event) {
	t.Helper()
	if ev.Kind == ports.EventReply && ev.Reply.Region() == nil {
		switch reply := ev.Reply.(type) {
		case *ports.RawWriteReply:
			if reply.Text == "" && reply.Verb() == ports.VerbRawPut {
				return
			}
		case *ports.RawCompareAndSwapReply:
			if reply.Text == "" && reply.Succeeded {
				return
			}
		}
	}
	t.Fatalf("not written but %s %T", describeEvents([]ports.Event{ev}), ev.Reply)
}

// copyReply copies the reply types that the suite inspects, and returns other replies unchanged.
func copyReply(r ports.Reply) ports.Reply {
	switch r := r.(type) {
	case *ports.FeedReply:
		return copyFeedReply(r)
	case *ports.OpaqueReply:
		return &ports.OpaqueReply{Of: r.Of, Data: bytes.Clone(r.Data)}
	case *ports.RawGetReply:
		kept := *r
		kept.Value = bytes.Clone(r.Value)
		return &kept
	case *ports.RawCompareAndSwapReply:
		kept := *r
		kept.Previous = bytes.Clone(r.Previous)
		return &kept
	case *ports.RawWriteReply:
		kept := *r
		return &kept
	}
	return r
}
