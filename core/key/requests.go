package key

import (
	"fmt"

	"github.com/tikvx/tikvx/ports"
)

// Memory is what encoded requests lie in, until it is reset. The zero value is ready. Not safe for concurrent use.
type Memory struct{ bytes []byte }

// keptMemory is the length of the memory that is used again.
const keptMemory = 64 << 10

// Reset ends the use of all requests that lie in the memory.
func (m *Memory) Reset() {
	m.bytes = m.bytes[:0]
	if cap(m.bytes) > keptMemory {
		m.bytes = nil
	}
}

// Request returns a request with the keys that TiKV keeps, in memory; without a keyspace that is the request itself.
// What is given in PD's key space stays as it is.
func (c Codec) Request(req ports.Request, memory *Memory) ports.Request {
	if c.Keyspace == nil {
		return req
	}
	e := encoder{codec: c, prefix: c.prefix(), memory: memory}
	encoded := ports.MapKeys(req, e.key, e.span)
	if encoded == nil {
		panic(fmt.Sprintf("key: %T in a keyspace", req))
	}
	return encoded
}

// encoder puts keys into a keyspace.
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

// span returns a range that ends with the keyspace if it is open.
func (e *encoder) span(r ports.KeyRange) ports.KeyRange {
	if len(r.End) == 0 {
		return ports.KeyRange{Start: e.key(r.Start), End: e.codec.behind()}
	}
	return ports.KeyRange{Start: e.key(r.Start), End: e.key(r.End)}
}
