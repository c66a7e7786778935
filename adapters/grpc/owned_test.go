package grpc

import (
	"bytes"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"

	"github.com/tikvx/tikvx/internal/wire"
	"github.com/tikvx/tikvx/ports"
)

// receive passes a frame through the codec, cut into parts as gRPC does, and posts its replies.
func receive(t *testing.T, frame []byte, part int) []ports.Event {
	var data mem.BufferSlice
	pool := mem.DefaultBufferPool()
	for len(frame) > 0 {
		n := min(part, len(frame))
		data, frame = append(data, mem.Copy(frame[:n], pool)), frame[n:]
	}
	in := incoming{longPool: longFrames}
	require.NoError(t, codec{}.Unmarshal(data, &in))
	data.Free()
	var parsed wire.Frame
	require.NoError(t, parsed.Parse(in.buffer.ReadOnlyData()))
	var events eventList
	for i := range parsed.Commands {
		c := &call{network: &Network{}, verb: parsed.Commands[i].Verb, sink: &events}
		c.reply(parsed.Commands[i].Body, &in, 1)
	}
	in.buffer.Free()
	return events
}

type eventList []ports.Event

func (a *eventList) Post(ev ports.Event) { *a = append(*a, ev) }

// frameOf encodes replies with values of the given lengths.
func frameOf(lengths ...int) []byte {
	var frame []byte
	var ids []uint64
	for i, n := range lengths {
		body := wire.AppendReply(nil, &ports.GetReply{Value: bytes.Repeat([]byte{byte('a' + i)}, n)})
		frame, ids = wire.AppendCommand(frame, ports.VerbGet, body), append(ids, uint64(i+1))
	}
	return wire.AppendIDs(frame, ids)
}

// A reply is Owned only if it is long and fills at least half of its frame. A value that the application keeps
// therefore never pins much more memory than its own size.
func TestOnlyLargeRepliesAreOwned(t *testing.T) {
	for _, c := range []struct {
		lengths []int
		owned   []bool
	}{
		{[]int{100}, []bool{false}},
		{[]int{minOwned - 100}, []bool{false}},
		{[]int{minOwned}, []bool{true}},
		{[]int{maxPooled * 3}, []bool{true}},
		{[]int{5000, 3000}, []bool{true, false}},
		{[]int{100, 8000}, []bool{false, false}},        // the frame is in a pooled buffer
		{[]int{100, maxPooled}, []bool{false, false}},   // likewise
		{[]int{100, maxKeptFrame}, []bool{false, true}}, // the frame is too long for a pooled buffer
		{[]int{5000, 5000, 5000}, []bool{false, false, false}},
		{[]int{20000, 20000, 20000}, []bool{false, false, false}},
	} {
		for _, part := range []int{1 << 30, 16 << 10, 1000} {
			events := receive(t, frameOf(c.lengths...), part)
			require.Len(t, events, len(c.lengths))
			for i, ev := range events {
				reply := ev.Reply.(*ports.GetReply)
				require.Equal(t, c.owned[i], reply.Owned, "%v %d", c.lengths, i)
				value := reply.Value
				require.Len(t, value, c.lengths[i])
				ev.Lease.Release()
				if !c.owned[i] {
					continue
				}
				for range 10 { // reuse pooled buffers, which must not overwrite the value
					receive(t, frameOf(c.lengths[0]+1000, 0), part)
				}
				require.Equal(t, bytes.Repeat([]byte{byte('a' + i)}, c.lengths[i]), value)
			}
		}
	}
}

// A unary reply fills its whole message, so only its length decides whether it is Owned.
func TestLargeUnaryRepliesAreOwned(t *testing.T) {
	for _, length := range []int{minOwned / 2, minOwned, maxPooled * 2} {
		body := wire.AppendReply(nil, &ports.GetReply{Value: make([]byte, length)})
		in := incoming{unary: true}
		require.NoError(t, codec{}.Unmarshal(mem.BufferSlice{mem.SliceBuffer(body)}, &in))
		var got eventList
		c := &call{network: &Network{}, verb: ports.VerbGet, sink: &got}
		c.reply(in.buffer.ReadOnlyData(), &in, 1)
		require.Equal(t, length >= minOwned, got[0].Reply.(*ports.GetReply).Owned)
		got[0].Lease.Release()
	}
}

// longFrames is shared by all calls of receive, so that they reuse its buffers.
var longFrames = &framePool{sync.Pool{New: func() any { return new([]byte) }}}

// The replies that share a frame are copied by their readers, so the frame needs no new memory.
func TestLongFramesOfSeveralRepliesUsePooledBuffers(t *testing.T) {
	frame := frameOf(20000, 20000, 20000)
	pool, supplied := new(framePool), 0
	pool.New = func() any {
		supplied++
		return new([]byte)
	}
	in := incoming{longPool: pool}
	parts := mem.BufferSlice{mem.SliceBuffer(frame[:1000]), mem.SliceBuffer(frame[1000:])}
	require.NoError(t, codec{}.Unmarshal(parts, &in))
	require.Equal(t, 1, supplied)
	require.False(t, in.unpooled)
	require.Equal(t, frame, in.buffer.ReadOnlyData())
}

func TestLongRequestBuffersAreKeptOnlyForLongRequests(t *testing.T) {
	for _, c := range []struct {
		length, capacity int
		kept             bool
	}{
		{100, maxKeptBody, true},
		{100, maxKeptBody + 1, false},
		{maxKeptBody + 1, maxKeptFrame, true},
		{maxKeptBody + 1, maxKeptFrame + 1, false},
	} {
		cl := &call{network: &Network{}, body: make([]byte, c.length, c.capacity)}
		cl.recycle()
		require.Equal(t, c.kept, cl.body != nil, "%+v", c)
	}
}
