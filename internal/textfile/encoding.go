package textfile

import (
	"bytes"
	"encoding/binary"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// Encoding is the character encoding of a file.
type Encoding uint8

// The encodings. UTF8 is also the result for input that is not text.
const (
	UTF8 Encoding = iota
	UTF16LE
	UTF16BE
	UTF32
)

// String implements [fmt.Stringer].
func (e Encoding) String() string {
	names := [...]string{UTF8: "UTF-8", UTF16LE: "UTF-16LE", UTF16BE: "UTF-16BE", UTF32: "UTF-32"}
	if int(e) < len(names) {
		return names[e]
	}
	return "Encoding(" + strconv.Itoa(int(e)) + ")"
}

// Detect returns the encoding of a file and the length of its BOM. head is the whole file, or at least its first four
// bytes. Without a BOM, a file is UTF-16 if its first two characters are printable Latin-1 or white space.
func Detect(head []byte) (enc Encoding, bom int) {
	has := func(prefix string) bool { return bytes.HasPrefix(head, []byte(prefix)) }
	switch {
	case has("\xff\xfe\x00\x00"), has("\x00\x00\xfe\xff"):
		return UTF32, 4
	case has("\xef\xbb\xbf"):
		return UTF8, 3
	case has("\xff\xfe"):
		return UTF16LE, 2
	case has("\xfe\xff"):
		return UTF16BE, 2
	case len(head) < 4:
		return UTF8, 0
	case isLatin1(binary.LittleEndian.Uint32(head)), isLatin1(binary.BigEndian.Uint32(head)):
		return UTF32, 0
	}
	for _, enc := range []Encoding{UTF16LE, UTF16BE} {
		if isLatin1(uint32(enc.unit(head))) && isLatin1(uint32(enc.unit(head[2:]))) {
			return enc, 0
		}
	}
	return UTF8, 0
}

func isLatin1(c uint32) bool {
	return c >= ' ' && c < 0x7f || c >= 0xa0 && c <= 0xff || c == '\t' || c == '\n' || c == '\r'
}

// detectable reports whether head suffices for [Detect] although more input may follow.
func detectable(head []byte) bool {
	switch {
	case len(head) >= 4, string(head) == "\xef\xbb\xbf":
		return true
	case len(head) < 2, string(head) == "\xef\xbb":
		return false
	}
	return head[0] != 0 && head[1] != 0 && head[0] < 0xfe
}

// unit returns the first code unit of UTF-16 text.
func (e Encoding) unit(b []byte) rune {
	if e == UTF16BE {
		return rune(binary.BigEndian.Uint16(b))
	}
	return rune(binary.LittleEndian.Uint16(b))
}

// checkUTF8 returns the length of the valid prefix of in. cause is empty if the rest is an incomplete character.
func checkUTF8(in []byte) (n int, cause string) {
	n = len(in)
	for i := n - 1; i >= max(0, len(in)-utf8.UTFMax); i-- {
		if utf8.RuneStart(in[i]) {
			if !utf8.FullRune(in[i:]) {
				n = i
			}
			break
		}
	}
	if utf8.Valid(in[:n]) && bytes.IndexByte(in[:n], 0) < 0 {
		return n, ""
	}
	for n = 0; ; {
		r, size := utf8.DecodeRune(in[n:])
		switch {
		case r == 0:
			return n, causeZero
		case r == utf8.RuneError && size == 1:
			return n, causeNotUTF8
		}
		n += size
	}
}

// appendUTF16 appends the valid prefix of in as UTF-8, and returns the length of that prefix. cause is empty if the
// rest is an incomplete character.
func (e Encoding) appendUTF16(dst, in []byte) (text []byte, n int, cause string) {
	for len(in)-n >= 2 {
		r, size := e.unit(in[n:]), 2
		switch {
		case r == 0:
			return dst, n, causeZero
		case !utf16.IsSurrogate(r):
		case len(in)-n < 4:
			return dst, n, ""
		default:
			if r, size = utf16.DecodeRune(r, e.unit(in[n+2:])), 4; r == utf8.RuneError {
				return dst, n, causeSurrogate
			}
		}
		dst, n = utf8.AppendRune(dst, r), n+size
	}
	return dst, n, ""
}
