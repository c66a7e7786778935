// Package jsonbytes writes keys and values as members of JSON objects, and reads JSON strings without loss. Dumps and
// the command line share this encoding, so that the output of "tikvx scan --json" can be loaded.
package jsonbytes

import (
	"bytes"
	"encoding/hex"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// AppendMember appends a member of a JSON object: name with a string if b is UTF-8, and otherwise name_hex with
// hexadecimal digits. Characters that are not printable are escaped.
func AppendMember(dst []byte, name string, b []byte) []byte {
	dst = append(append(dst, '"'), name...)
	if !utf8.Valid(b) {
		return append(hex.AppendEncode(append(dst, `_hex":"`...), b), '"')
	}
	for dst = append(dst, `":"`...); ; {
		n := plainPrefix(b)
		if dst, b = append(dst, b[:n]...), b[n:]; len(b) == 0 {
			return append(dst, '"')
		}
		r, size := utf8.DecodeRune(b)
		switch i := bytes.IndexByte([]byte(escapedBytes), b[0]); {
		case i >= 0:
			dst = append(dst, '\\', escapeLetters[i])
		case strconv.IsPrint(r):
			dst = append(dst, b[:size]...)
		case r > 0xFFFF:
			high, low := utf16.EncodeRune(r)
			dst = appendUnit(appendUnit(dst, high), low)
		default:
			dst = appendUnit(dst, r)
		}
		b = b[size:]
	}
}

// escapedBytes are the bytes that JSON writes as a backslash and the corresponding one of escapeLetters.
const (
	escapedBytes  = "\"\\\b\f\n\r\t"
	escapeLetters = `"\bfnrt`
)

// appendUnit appends the escape of a UTF-16 code unit.
func appendUnit(dst []byte, unit rune) []byte {
	return hex.AppendEncode(append(dst, `\u`...), []byte{byte(unit >> 8), byte(unit)})
}

// plainPrefix returns the number of leading bytes that are printable ASCII and need no escape.
func plainPrefix(b []byte) int {
	for i, c := range b {
		if c-' ' >= 0x7F-' ' || c == '"' || c == '\\' {
			return i
		}
	}
	return len(b)
}

// Unquote decodes a JSON string, of which text begins after the opening quote. It appends the bytes to dst, and returns
// the text after the closing quote. Unlike encoding/json, which substitutes U+FFFD, it rejects invalid UTF-8 and
// unpaired surrogates.
func Unquote(dst, text []byte) (_, rest []byte, ok bool) {
	dst, n := UnquotePrefix(dst, text)
	if n == len(text) || text[n] != '"' {
		return dst, nil, false
	}
	return dst, text[n+1:], true
}

// UnquotePrefix is [Unquote] for a string that arrives in pieces. It decodes text up to the closing quote, or up to the
// first character that is invalid or incomplete, and returns the length of that part.
func UnquotePrefix(dst, text []byte) (_ []byte, n int) {
	for {
		plain := plainPrefix(text[n:])
		dst, n = append(dst, text[n:n+plain]...), n+plain
		switch {
		case n == len(text) || text[n] < ' ' || text[n] == '"':
			return dst, n
		case text[n] == '\\':
			r, size := unescape(text[n:])
			if size == 0 {
				return dst, n
			}
			dst, n = utf8.AppendRune(dst, r), n+size
		default:
			r, size := utf8.DecodeRune(text[n:])
			if r == utf8.RuneError && size == 1 {
				return dst, n
			}
			dst, n = append(dst, text[n:n+size]...), n+size
		}
	}
}

// unescape decodes the escape at the start of text. size is 0 if it is invalid.
func unescape(text []byte) (r rune, size int) {
	if len(text) < 2 {
		return 0, 0
	}
	if i := bytes.IndexByte([]byte(escapeLetters), text[1]); i >= 0 {
		return rune(escapedBytes[i]), 2
	}
	if text[1] == '/' {
		return '/', 2
	}
	if r = parseUnit(text); r < 0 {
		return 0, 0
	}
	if !utf16.IsSurrogate(r) {
		return r, UnitLen
	}
	if r = utf16.DecodeRune(r, parseUnit(text[UnitLen:])); r == utf8.RuneError {
		return 0, 0
	}
	return r, 2 * UnitLen
}

// UnitLen is the length of an escaped UTF-16 code unit, and thus the greatest length of an escaped byte.
const UnitLen = len(`\u0000`)

// parseUnit returns the escaped code unit at the start of text, or -1.
func parseUnit(text []byte) rune {
	var unit [2]byte
	if len(text) < UnitLen || text[0] != '\\' || text[1] != 'u' {
		return -1
	}
	if _, err := hex.Decode(unit[:], text[2:UnitLen]); err != nil {
		return -1
	}
	return rune(unit[0])<<8 | rune(unit[1])
}
