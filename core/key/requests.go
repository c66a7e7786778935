package key

import (
	"fmt"

	"github.com/tikvx/tikvx/ports"
)

// Memory is the buffer for the keys of encoded requests, which are valid until Reset. The zero value is ready to use. A
// Memory is not safe for concurrent use.
type Memory struct{ bytes []byte }

// maxRetainedBytes is the maximum capacity that Reset keeps for reuse.
const maxRetainedBytes = 64 << 10

// Reset invalidates all requests that were encoded into m.
func (m *Memory) Reset() {
	m.bytes = m.bytes[:0]
	if cap(m.bytes) > maxRetainedBytes {
		m.bytes = nil
	}
}

// Request returns a copy of req with the keyspace prefix added to its keys, which are stored in memory. Without a
// keyspace it returns req. Fields in PD's key space are not changed.
func (c Codec) Request(req ports.Request, memory *Memory) ports.Request {
	if c.Keyspace == nil {
		return req
	}
	e := encoder{codec: c, prefix: c.prefix(), memory: memory}
	encoded := ports.MapKeys(req, e.key, e.keyRange)
	if encoded == nil {
		panic(fmt.Sprintf("key: %T in a keyspace", req))
	}
	return encoded
}

// encoder adds a keyspace's prefix to keys.
type encoder struct {
	codec  Codec
	prefix [PrefixLen]byte
	memory *Memory
}

func (e *encoder) key(user []byte) []byte {
	at := len(e.memory.bytes)
	e.memory.bytes = append(append(e.memory.bytes, e.prefix[:]...), user...)
	return e.memory.bytes[at:len(e.memory.bytes):len(e.memory.bytes)]
}

// keyRange encodes a range. An unbounded end becomes the end of the keyspace.
func (e *encoder) keyRange(r ports.KeyRange) ports.KeyRange {
	if len(r.End) == 0 {
		return ports.KeyRange{Start: e.key(r.Start), End: e.codec.keyspaceEnd()}
	}
	return ports.KeyRange{Start: e.key(r.Start), End: e.key(r.End)}
}
