// Package key holds key ranges and the codec between user keys and PD's key space.
package key

import (
	"bytes"
	"encoding/binary"
)

// groupSize is the number of key bytes per marker byte.
const groupSize = 8

// AppendMemcomparable appends key in the form whose byte order equals the order
// of the keys even when one is followed by other data: groups of eight bytes,
// zero-padded, each followed by 0xFF minus the number of padding bytes (TiKV:
// components/codec/src/byte.rs). A key whose length is a multiple of eight is
// closed by a group of padding, so the empty key takes nine bytes.
func AppendMemcomparable(dst, key []byte) []byte {
	for ; len(key) >= groupSize; key = key[groupSize:] {
		dst = append(binary.LittleEndian.AppendUint64(dst, binary.LittleEndian.Uint64(key)), 0xFF)
	}
	var last uint64
	for i, b := range key {
		last |= uint64(b) << (8 * i & 63)
	}
	return append(binary.LittleEndian.AppendUint64(dst, last), 0xFF-byte(groupSize-len(key)))
}

// AppendDecoded appends the key that was encoded as enc.
func AppendDecoded(dst, enc []byte) ([]byte, error) {
	start := len(dst)
	for {
		if len(enc) < groupSize+1 {
			return dst[:start], ErrMalformed
		}
		pad := int(0xFF - enc[groupSize])
		if pad > groupSize {
			return dst[:start], ErrMalformed
		}
		for _, b := range enc[groupSize-pad : groupSize] {
			if b != 0 {
				return dst[:start], ErrMalformed
			}
		}
		dst = append(dst, enc[:groupSize-pad]...)
		enc = enc[groupSize+1:]
		if pad > 0 {
			if len(enc) > 0 {
				return dst[:start], ErrMalformed
			}
			return dst, nil
		}
	}
}

// isEncodingOf reports whether enc is the encoding of key.
func isEncodingOf(enc, key []byte) bool {
	if len(enc) != (len(key)/groupSize+1)*(groupSize+1) {
		return false
	}
	var want [groupSize + 1]byte
	for ; len(enc) > groupSize+1; enc, key = enc[groupSize+1:], key[groupSize:] {
		if enc[groupSize] != 0xFF || !bytes.Equal(enc[:groupSize], key[:groupSize]) {
			return false
		}
	}
	return bytes.Equal(enc, AppendMemcomparable(want[:0], key))
}

// appendAtLeast appends the smallest key whose encoding is not below bound.
//
// Among keys with the same padded group of eight bytes, shorter keys have smaller markers. A group that ends in z zeros
// can have the markers from 0xFF-z (the key without those zeros) to 0xFF (more groups follow). The function picks the
// smallest such marker that is not below the bound's marker.
func appendAtLeast(dst, bound []byte) []byte {
	for len(bound) > groupSize {
		full, marker, rest := bound[:groupSize], int(bound[groupSize]), bound[groupSize+1:]
		if marker == 0xFF {
			dst = append(dst, full...)
			bound = rest
			continue
		}
		if len(rest) > 0 {
			marker++ // an encoding that ends at this marker is below the longer bound
		}
		pad := min(0xFF-marker, trailingZeros(full))
		return append(dst, full[:groupSize-pad]...)
	}
	return append(dst, bound[:len(bound)-trailingZeros(bound)]...)
}

func trailingZeros(b []byte) int {
	n := 0
	for n < len(b) && b[len(b)-1-n] == 0 {
		n++
	}
	return n
}

// First returns the smallest valid key. Keys cannot be empty.
func First() []byte { return []byte{0} }

// Next returns the smallest key greater than key.
func Next(key []byte) []byte {
	next := make([]byte, len(key)+1)
	copy(next, key)
	return next
}

// PrefixEnd returns the end of the range of keys that begin with prefix, nil when
// the range has no end.
func PrefixEnd(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xFF {
			end := append([]byte(nil), prefix[:i+1]...)
			end[i]++
			return end
		}
	}
	return nil
}

// IsVersion reports whether k is an encoded key followed by a timestamp. Outside keyspaces, TiKV stores long
// transactional values under such keys, and a raw scan returns them.
func IsVersion(k []byte) bool {
	const timestampLen = 8
	if len(k) < timestampLen {
		return false
	}
	_, err := AppendDecoded(nil, k[:len(k)-timestampLen])
	return err == nil
}
