package table

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/tuplecodec"
)

// A cursor is the base64 of cursorMark, the length of the range's scope as a varint, the last key, and a CRC-32 of
// these. No key begins with the mark, so a cursor without it is a bare key, as earlier releases returned it.
const cursorMark = 0xff

// cursorAfter returns the cursor that continues the query after a key of its range.
func (q Query) cursorAfter(key []byte) string {
	data := append(binary.AppendUvarint([]byte{cursorMark}, uint64(len(scopeOf(q.Range)))), key...)
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data)))
}

// cursorKey returns the key of the query's cursor. It reports false if the cursor is damaged, or if its range and the
// query's fix different values for an element. Ranges that only differ in their bounds may be one that has moved.
func (q Query) cursorKey() (key []byte, ok bool) {
	data, err := base64.RawURLEncoding.Strict().DecodeString(q.Cursor)
	if err != nil || len(data) == 0 || data[0] != cursorMark {
		return data, err == nil
	}
	end := len(data) - crc32.Size
	if end < 1 || binary.BigEndian.Uint32(data[end:]) != crc32.ChecksumIEEE(data[:end]) {
		return nil, false
	}
	length, n := binary.Uvarint(data[1:end])
	if n <= 0 || length > uint64(end-1-n) {
		return nil, false
	}
	key = data[1+n : end]
	theirs, ours := key[:length], scopeOf(q.Range)
	return key, hasElements(theirs, ours) || hasElements(ours, theirs)
}

// scopeOf returns the leading elements that both ends of a range have, and thus all its keys.
func scopeOf(r app.KeyRange) (scope []byte) {
	for {
		_, rest, ok := tuplecodec.Cut(r.Start[len(scope):])
		longer := r.Start[:len(r.Start)-len(rest)]
		if !ok || bytes.Equal(r.End, longer) || !hasElements(bytes.TrimSuffix(r.End, []byte(tuplecodec.Top)), longer) {
			return scope
		}
		scope = longer
	}
}

// hasElements reports whether a key begins with the given elements. A following 0xff would continue their last string.
func hasElements(key, elements []byte) bool {
	rest, found := bytes.CutPrefix(key, elements)
	return found && (len(rest) == 0 || rest[0] != 0xff)
}
