package syntax

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tikvx/tikvx/internal/tupletext"
)

// Unescape decodes the backslash escapes of Go and C.
func Unescape(input []byte) (parsed []byte, err error) {
	for text := string(input); len(text) > 0 && err == nil; {
		parsed, text, err = tupletext.CutCharacter(parsed, text)
	}
	return parsed, err
}

// AppendQuoted appends b as [tupletext.CutQuoted] reads it.
func AppendQuoted(dst, b []byte) []byte { return strconv.AppendQuote(dst, string(b)) }

// AppendEscaped appends b as [Unescape] reads it: backslashes and unprintable characters are escaped. Characters
// in except are not escaped.
func AppendEscaped(dst, b []byte, except string) []byte {
	for len(b) > 0 {
		r, size := utf8.DecodeRune(b)
		switch {
		case r == utf8.RuneError && size == 1:
			dst = fmt.Appendf(dst, `\x%02x`, b[0])
		case r == '\\' && !strings.ContainsRune(except, r):
			dst = append(dst, `\\`...)
		case strconv.IsPrint(r), strings.ContainsRune(except, r):
			dst = append(dst, b[:size]...)
		default:
			quoted := strconv.AppendQuoteRune(nil, r)
			dst = append(dst, quoted[1:len(quoted)-1]...)
		}
		b = b[size:]
	}
	return dst
}
