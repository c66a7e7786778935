package wire

import (
	"encoding/binary"
	"math"
)

// Protobuf's wire types.
const (
	typeVarint = 0
	typeFixed8 = 1
	typeBytes  = 2
	typeFixed4 = 5
)

// field is one field of an encoded protobuf message. value is set for a varint. bytes is set for a length-delimited
// field, and aliases the message.
type field struct {
	number uint32
	kind   uint8
	value  uint64
	bytes  []byte
}

// next parses the first field of b into f and returns the rest of b. It treats the deprecated group wire types as
// malformed.
func (f *field) next(b []byte) (rest []byte, ok bool) {
	tag, n := binary.Uvarint(b)
	if n <= 0 || tag>>3 == 0 || tag>>3 > math.MaxInt32 {
		return nil, false
	}
	b = b[n:]
	f.number, f.kind, f.value, f.bytes = uint32(tag>>3), uint8(tag&7), 0, nil
	switch f.kind {
	case typeVarint:
		f.value, n = binary.Uvarint(b)
		if n <= 0 {
			return nil, false
		}
		return b[n:], true
	case typeBytes:
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return nil, false
		}
		end := n + int(size)
		f.bytes = b[n:end:end]
		return b[end:], true
	case typeFixed8:
		return skip(b, 8)
	case typeFixed4:
		return skip(b, 4)
	}
	return nil, false
}

// cutBytesField is a fast path for long lists. It returns the content of the first field of b and the rest, if that
// field has the given one-byte tag and a length of one or two bytes. Otherwise the caller must use field.next.
func cutBytesField(b []byte, tag byte) (content, rest []byte, ok bool) {
	if len(b) < 3 || b[0] != tag {
		return nil, b, false
	}
	from, size := 2, int(b[1])
	if size >= 0x80 {
		from, size = 3, size&0x7f|int(b[2])<<7
	}
	if to := from + size; size < 1<<14 && to <= len(b) {
		return b[from:to:to], b[to:], true
	}
	return nil, b, false
}

// skip returns b without its first n bytes, or false if b is shorter.
func skip(b []byte, n int) ([]byte, bool) {
	if len(b) < n {
		return nil, false
	}
	return b[n:], true
}

// is reports whether f is a length-delimited field with the given number.
func (f *field) is(number uint32) bool { return f.number == number && f.kind == typeBytes }

// appendTag appends the tag of a field.
func appendTag(dst []byte, number uint32, kind uint8) []byte {
	return binary.AppendUvarint(dst, uint64(number)<<3|uint64(kind))
}

// appendBytes appends a field that contains a byte string.
func appendBytes(dst []byte, number uint32, b []byte) []byte {
	dst = binary.AppendUvarint(appendTag(dst, number, typeBytes), uint64(len(b)))
	return append(dst, b...)
}

// uvarintLen returns the length of an encoded varint.
func uvarintLen(v uint64) int {
	n := 1
	for ; v >= 0x80; v >>= 7 {
		n++
	}
	return n
}
