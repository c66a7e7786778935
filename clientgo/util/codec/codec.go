// Package codec has the encodings of client-go's API. Each Encode function appends to b. Each Decode function returns
// the rest of b, and the value at its start. All encodings but the varints sort like their values, or in reverse if
// their name ends with Desc.
package codec

import (
	"encoding/binary"
	"errors"

	"github.com/tikvx/tikvx/app/query"
)

var (
	errShort    = errors.New("insufficient bytes to decode value")
	errInvalid  = errors.New("invalid bytes to decode value")
	errOverflow = errors.New("value larger than 64 bits")
)

// EncodeBytes appends data in the memcomparable encoding, which TiKV and PD use for region bounds.
func EncodeBytes(b, data []byte) []byte { return query.AppendMemcomparable(b, data) }

// DecodeBytes reverses [EncodeBytes]. The value uses the memory of buf, if that is not nil and has room.
func DecodeBytes(b, buf []byte) (rest, data []byte, err error) {
	data, rest, ok := query.CutMemcomparable(b)
	switch {
	case !ok && isCutShort(b):
		return nil, nil, errShort
	case !ok:
		return nil, nil, errInvalid
	case buf != nil:
		data = append(buf[:0], data...)
	}
	return rest, data, nil
}

// isCutShort reports whether b ends before the last group of a memcomparable encoding.
func isCutShort(b []byte) bool {
	const group, moreFollows = 9, 0xFF
	for len(b) >= group && b[group-1] == moreFollows {
		b = b[group:]
	}
	return len(b) < group
}

const signBit = 1 << 63

// EncodeIntToCmpUint returns an unsigned number that sorts like v.
func EncodeIntToCmpUint(v int64) uint64 { return uint64(v) ^ signBit }

// DecodeCmpUintToInt reverses [EncodeIntToCmpUint].
func DecodeCmpUintToInt(u uint64) int64 { return int64(u ^ signBit) }

// EncodeUint appends v in eight bytes.
func EncodeUint(b []byte, v uint64) []byte { return binary.BigEndian.AppendUint64(b, v) }

// EncodeUintDesc appends v in eight bytes.
func EncodeUintDesc(b []byte, v uint64) []byte { return EncodeUint(b, ^v) }

// EncodeInt appends v in eight bytes.
func EncodeInt(b []byte, v int64) []byte { return EncodeUint(b, EncodeIntToCmpUint(v)) }

// EncodeIntDesc appends v in eight bytes.
func EncodeIntDesc(b []byte, v int64) []byte { return EncodeInt(b, ^v) }

// DecodeUint reverses [EncodeUint].
func DecodeUint(b []byte) ([]byte, uint64, error) { return decodeFixed[uint64](b, 0) }

// DecodeUintDesc reverses [EncodeUintDesc].
func DecodeUintDesc(b []byte) ([]byte, uint64, error) { return decodeFixed[uint64](b, ^uint64(0)) }

// DecodeInt reverses [EncodeInt].
func DecodeInt(b []byte) ([]byte, int64, error) { return decodeFixed[int64](b, signBit) }

// DecodeIntDesc reverses [EncodeIntDesc].
func DecodeIntDesc(b []byte) ([]byte, int64, error) { return decodeFixed[int64](b, signBit-1) }

// decodeFixed decodes eight bytes in which the encoding has inverted these bits.
func decodeFixed[T int64 | uint64](b []byte, inverted uint64) ([]byte, T, error) {
	const size = 8
	if len(b) < size {
		return nil, 0, errShort
	}
	return b[size:], T(binary.BigEndian.Uint64(b) ^ inverted), nil
}

// EncodeVarint appends v as [binary.AppendVarint] does.
func EncodeVarint(b []byte, v int64) []byte { return binary.AppendVarint(b, v) }

// EncodeUvarint appends v as [binary.AppendUvarint] does.
func EncodeUvarint(b []byte, v uint64) []byte { return binary.AppendUvarint(b, v) }

// DecodeVarint reverses [EncodeVarint].
func DecodeVarint(b []byte) ([]byte, int64, error) { return decodeVarint(b, binary.Varint) }

// DecodeUvarint reverses [EncodeUvarint].
func DecodeUvarint(b []byte) ([]byte, uint64, error) { return decodeVarint(b, binary.Uvarint) }

func decodeVarint[T int64 | uint64](b []byte, decode func([]byte) (T, int)) ([]byte, T, error) {
	switch v, n := decode(b); {
	case n == 0:
		return nil, 0, errShort
	case n < 0:
		return nil, 0, errOverflow
	default:
		return b[n:], v, nil
	}
}
