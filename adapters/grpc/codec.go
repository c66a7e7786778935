package grpc

import (
	"bytes"
	"errors"
	"sync"

	"google.golang.org/grpc/mem"

	"github.com/tikvx/tikvx/internal/wire"
)

// codec passes encoded messages through gRPC unchanged. Package wire encodes the requests, and decodes the responses
// without copying them.
type codec struct{}

// outgoing is an encoded message. gRPC returns its memory to the pool once it is written.
type outgoing struct {
	data *[]byte
	pool *framePool
}

// incoming is a received message. The receiver frees the buffer.
type incoming struct {
	buffer mem.Buffer
	// unary is true if the message is a single reply to a unary call, not a BatchCommands frame.
	unary bool
	// unpooled is true if the buffer does not come from a pool, so that it is not reused after Free.
	unpooled bool
	// longPool, if not nil, supplies the buffers of messages that are too long for gRPC's pool.
	longPool *framePool
	// parts is scratch space for join.
	parts [][]byte
}

const (
	// minOwned is the minimum length of a message whose replies can be marked Owned, which lets the application keep their
	// values without a copy. For shorter messages, copying is cheaper than allocating.
	minOwned = 4 << 10
	// maxPooled is the maximum length of a message that gets a buffer from gRPC's pool. For a longer message, that pool
	// would supply a 1 MiB buffer and zero it first.
	maxPooled = 32 << 10
	// maxKeptFrame is the maximum capacity of a buffer that a [framePool] keeps.
	maxKeptFrame = 2 * maxFrame
)

var errMessageType = errors.New("cannot encode or decode a gRPC message of an unexpected type")

// Marshal implements encoding.CodecV2.
func (codec) Marshal(v any) (mem.BufferSlice, error) {
	m, ok := v.(*outgoing)
	if !ok {
		return nil, errMessageType
	}
	return mem.BufferSlice{mem.NewBuffer(m.data, m.pool)}, nil
}

// Unmarshal implements encoding.CodecV2.
func (codec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(*incoming)
	if !ok {
		return errMessageType
	}
	length := data.Len()
	pool := m.poolFor(length)
	m.unpooled = pool == nil || length >= minOwned && (m.unary || wire.Leads(data[0].ReadOnlyData(), length))
	if m.unpooled {
		m.buffer = mem.SliceBuffer(m.join(data))
	} else {
		m.buffer = data.MaterializeToBuffer(pool)
	}
	return nil
}

// poolFor returns the pool for a message of the given length, or nil if the message is too long.
func (m *incoming) poolFor(length int) mem.BufferPool {
	switch {
	case length <= maxPooled:
		return mem.DefaultBufferPool()
	case length <= maxKeptFrame && m.longPool != nil:
		return m.longPool
	}
	return nil
}

// join copies a message into new memory.
func (m *incoming) join(data mem.BufferSlice) []byte {
	for _, part := range data {
		m.parts = append(m.parts, part.ReadOnlyData())
	}
	joined := bytes.Join(m.parts, nil) // unlike make, Join does not zero the memory first
	clear(m.parts)
	m.parts = m.parts[:0]
	return joined
}

// owns reports whether a reply in the message can be marked Owned. The reply must fill at least half of an unpooled
// buffer, so that a value kept by the application pins at most twice the reply's size.
func (m *incoming) owns(reply []byte) bool { return m.unpooled && len(reply) >= m.buffer.Len()/2 }

// Name implements encoding.CodecV2; it becomes the content type's suffix.
func (codec) Name() string { return "proto" }

// framePool reuses the memory of frames. It implements mem.BufferPool.
type framePool struct{ sync.Pool }

// minFrame is the minimum capacity of a frame buffer. gRPC does not return buffers smaller than 1 KiB to their pool.
const minFrame = 4 << 10

// Get implements mem.BufferPool.
func (p *framePool) Get(length int) *[]byte {
	data := p.Pool.Get().(*[]byte)
	if cap(*data) < max(length, minFrame) {
		*data = make([]byte, length, max(length, minFrame))
	}
	*data = (*data)[:length]
	return data
}

// Put implements mem.BufferPool.
func (p *framePool) Put(data *[]byte) {
	if cap(*data) <= maxKeptFrame {
		p.Pool.Put(data)
	}
}
