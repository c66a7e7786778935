package syntax

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Unescape decodes the backslash escapes of Go and C.
func Unescape(input []byte) (parsed []byte, err error) {
	for text := string(input); len(text) > 0 && err == nil; {
		parsed, text, err = cutCharacter(parsed, text)
	}
	return parsed, err
}

// cutCharacter decodes the character or escape at the start of text, and appends it to dst.
func cutCharacter(dst []byte, text string) (_ []byte, rest string, _ error) {
	r, multibyte, rest, err := strconv.UnquoteChar(text, 0)
	switch {
	case err == nil:
	case strings.HasPrefix(text, `\'`), strings.HasPrefix(text, `\"`):
		r, multibyte, rest = rune(text[1]), false, text[2:]
	default:
		return nil, "", fmt.Errorf(`invalid escape at %.4q; a backslash is written \\`, text)
	}
	if multibyte {
		return utf8.AppendRune(dst, r), rest, nil
	}
	return append(dst, byte(r)), rest, nil
}

// IsQuote reports whether c begins a quoted string.
func IsQuote(c byte) bool { return c == '"' || c == '\'' }

// cutQuoted decodes the quoted, escaped string at the start of text, and appends it to dst.
func cutQuoted(dst []byte, text string) (_ []byte, rest string, err error) {
	for rest = text[1:]; rest != ""; {
		if rest[0] == text[0] {
			return dst, rest[1:], nil
		}
		if dst, rest, err = cutCharacter(dst, rest); err != nil {
			return nil, "", err
		}
	}
	return nil, "", fmt.Errorf("the closing %c is missing", text[0])
}

// AppendQuoted appends b as [cutQuoted] reads it.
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
