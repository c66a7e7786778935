package query

import (
	"bytes"
	"encoding/binary"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// AppendMemcomparable appends the memcomparable encoding of k to dst. Encodings sort like their keys, even if other
// data follows them. TiKV and PD use this form for region bounds, and TiDB for the strings in its index keys.
func AppendMemcomparable(dst, k []byte) []byte { return key.AppendMemcomparable(dst, k) }

// CutMemcomparable decodes the key at the start of data, and returns a new slice with that key, and the data that
// follows the encoding. ok is false if data does not begin with an encoding of [AppendMemcomparable].
func CutMemcomparable(data []byte) (k, rest []byte, ok bool) {
	const group, moreFollows = 9, 0xFF // eight bytes of the key, and a marker
	end := group
	for end < len(data) && data[end-1] == moreFollows {
		end += group
	}
	if end > len(data) {
		return nil, nil, false
	}
	k, err := key.AppendDecoded(make([]byte, 0, end), data[:end])
	if err != nil {
		return nil, nil, false
	}
	return k, data[end:], true
}

// CutKeyspace splits a key as the stores of API version 2 hold it into the ID of its keyspace and the user key, which
// shares the memory of stored. ok is false if the key has no prefix like that of [Direct.Prefix]: 'x' for a
// transactional key or 'r' for a raw key, and three bytes of the ID.
func CutKeyspace(stored []byte) (id ports.KeyspaceID, k []byte, ok bool) {
	if len(stored) < key.PrefixLen {
		return 0, nil, false
	}
	keyspace := key.Keyspace{ID: ports.KeyspaceID(binary.BigEndian.Uint32(stored)) & key.LastKeyspace}
	for _, mode := range []key.Mode{key.Txn, key.Raw} {
		if k, ok := bytes.CutPrefix(stored, key.Codec{Mode: mode, Keyspace: &keyspace}.Prefix()); ok {
			return keyspace.ID, k, true
		}
	}
	return 0, nil, false
}
