package key

import (
	"bytes"

	"github.com/tikvx/tikvx/ports"
)

// Keyspace is the part of the key space that is reserved for one application. Its keys are stored with a prefix: a mode
// byte and the 24-bit keyspace ID (TiKV: components/api_version/src/api_v2.rs). A Keyspace is immutable.
type Keyspace struct {
	ID ports.KeyspaceID
	// OwnGC and Name are documented in [ports.Keyspace].
	OwnGC bool
	Name  string
}

// PrefixLen is the length of the prefix of keys in a keyspace.
const PrefixLen = 4

// LastKeyspace is the maximum keyspace ID.
const LastKeyspace ports.KeyspaceID = 0xFFFFFF

// modeBytes holds the first prefix byte for each mode.
var modeBytes = [...]byte{Txn: 'x', Raw: 'r'}

// prefix returns the keyspace's key prefix.
func (c Codec) prefix() [PrefixLen]byte {
	id := c.Keyspace.ID
	return [PrefixLen]byte{modeBytes[c.Mode], byte(id >> 16), byte(id >> 8), byte(id)}
}

// Prefix returns the prefix of stored keys, or nil without a keyspace.
func (c Codec) Prefix() []byte {
	if c.Keyspace == nil {
		return nil
	}
	p := c.prefix()
	return p[:]
}

// Stored converts a range of user keys to stored keys. In a keyspace, the result has the prefix and is never unbounded.
func (c Codec) Stored(r ports.KeyRange) ports.KeyRange {
	if c.Keyspace == nil {
		return r
	}
	stored := ports.KeyRange{Start: append(c.Prefix(), r.Start...), End: c.keyspaceEnd()}
	if len(r.End) > 0 {
		stored.End = append(c.Prefix(), r.End...)
	}
	return stored
}

// keyspaceEnd returns the smallest key after the keyspace. For the last keyspace this is the next mode byte alone, the
// only end key with a different mode byte that TiKV accepts (api_v2.rs: parse_range_mode).
func (c Codec) keyspaceEnd() []byte {
	if c.Keyspace.ID == LastKeyspace {
		return []byte{modeBytes[c.Mode] + 1}
	}
	next := Codec{Mode: c.Mode, Keyspace: &Keyspace{ID: c.Keyspace.ID + 1}}.prefix()
	return next[:]
}

// appendPrefixed appends the memcomparable encoding of prefix followed by key.
func appendPrefixed(dst []byte, prefix [PrefixLen]byte, key []byte) []byte {
	const room = groupSize - PrefixLen
	if len(key) < room {
		dst = append(append(dst, prefix[:]...), key...)
		for range room - len(key) {
			dst = append(dst, 0)
		}
		return append(dst, 0xFF-byte(room-len(key)))
	}
	dst = append(append(dst, prefix[:]...), key[:room]...)
	return AppendMemcomparable(append(dst, 0xFF), key[room:])
}

// toUserKey replaces the stored key dst[start:] with its user key. A key before the keyspace becomes the smallest key,
// and a key after it becomes an empty bound.
func (c Codec) toUserKey(dst []byte, start int) []byte {
	key, prefix := dst[start:], c.prefix()
	switch {
	case bytes.HasPrefix(key, prefix[:]) && len(key) > PrefixLen:
		return append(dst[:start], key[PrefixLen:]...)
	case bytes.Compare(key, prefix[:]) <= 0 && c.Mode == Txn:
		return append(dst[:start], 0)
	}
	return dst[:start]
}

// strip removes the prefix from a key, and reports whether the key is in the keyspace.
func (c Codec) strip(key *[]byte) bool {
	prefix := c.prefix()
	if !bytes.HasPrefix(*key, prefix[:]) {
		return false
	}
	*key = (*key)[PrefixLen:]
	return true
}
