package key

import (
	"bytes"

	"github.com/tikvx/tikvx/ports"
)

// Keyspace is a share of the key space that one application has to itself. Its keys are kept behind a prefix: a letter
// for their kind and the keyspace's number in 24 bits (TiKV: components/api_version/src/api_v2.rs). Immutable.
type Keyspace struct {
	ID ports.KeyspaceID
	// OwnGC and Name are those of [ports.Keyspace].
	OwnGC bool
	Name  string
}

// PrefixLen is the length of the prefix of keys in a keyspace.
const PrefixLen = 4

// LastKeyspace is the greatest keyspace.
const LastKeyspace ports.KeyspaceID = 0xFFFFFF

// letters are the first bytes of keys by mode.
var letters = [...]byte{Txn: 'x', Raw: 'r'}

// prefix returns what the keys of the keyspace begin with.
func (c Codec) prefix() [PrefixLen]byte {
	id := c.Keyspace.ID
	return [PrefixLen]byte{letters[c.Mode], byte(id >> 16), byte(id >> 8), byte(id)}
}

// Prefix returns what precedes the keys of users in the stores; nil without a keyspace.
func (c Codec) Prefix() []byte {
	if c.Keyspace == nil {
		return nil
	}
	p := c.prefix()
	return p[:]
}

// Stored returns a range of user keys as the stores have it: one of a keyspace lies behind its prefix and has an end.
func (c Codec) Stored(r ports.KeyRange) ports.KeyRange {
	if c.Keyspace == nil {
		return r
	}
	stored := ports.KeyRange{Start: append(c.Prefix(), r.Start...), End: c.behind()}
	if len(r.End) > 0 {
		stored.End = append(c.Prefix(), r.End...)
	}
	return stored
}

// behind returns the least key behind the keyspace. For the last one it is a single letter, which is the only end with
// another letter than the start that TiKV accepts (api_v2.rs: parse_range_mode).
func (c Codec) behind() []byte {
	if c.Keyspace.ID == LastKeyspace {
		return []byte{letters[c.Mode] + 1}
	}
	next := Codec{Mode: c.Mode, Keyspace: &Keyspace{ID: c.Keyspace.ID + 1}}.prefix()
	return next[:]
}

// appendPrefixed appends the memcomparable form of a key behind a prefix.
func appendPrefixed(dst []byte, prefix [PrefixLen]byte, key []byte) []byte {
	const room = group - PrefixLen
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

// within replaces the key that begins at start in dst by the user key of the keyspace. One below it becomes the
// smallest key, one behind it an open bound.
func (c Codec) within(dst []byte, start int) []byte {
	key, prefix := dst[start:], c.prefix()
	switch {
	case bytes.HasPrefix(key, prefix[:]) && len(key) > PrefixLen:
		return append(dst[:start], key[PrefixLen:]...)
	case bytes.Compare(key, prefix[:]) <= 0 && c.Mode == Txn:
		return append(dst[:start], 0)
	}
	return dst[:start]
}

// strip takes the prefix off a key, and reports whether the key is in the keyspace.
func (c Codec) strip(key *[]byte) bool {
	prefix := c.prefix()
	if !bytes.HasPrefix(*key, prefix[:]) {
		return false
	}
	*key = (*key)[PrefixLen:]
	return true
}
