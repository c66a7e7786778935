package main

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/tikvx/tikvx/internal/textfile"
)

// notation is an encoding of keys and values in arguments and files.
type notation string

const (
	// asBytes means that the input is used unchanged.
	asBytes notation = "bytes"
	// asText is text that may have been saved by an editor: see plainText.
	asText notation = "text"
	// asHex is pairs of hexadecimal digits.
	asHex notation = "hex"
	// asEscaped is text with backslash escapes, as the command prints it on terminals.
	asEscaped notation = "escaped"
	// asTuple is the elements of a key of package app/tuple, in parentheses. Values do not have this notation.
	asTuple notation = "tuple"
)

// blanks are the characters that separate the words of the shell, and may surround the elements of a tuple.
const blanks = " \t"

// parse decodes input.
func (n notation) parse(input []byte) ([]byte, error) {
	var read func([]byte) ([]byte, error)
	switch n {
	case asBytes:
		return input, nil
	case asText:
		return plainText(input)
	case asHex:
		read = parseHex
	case asEscaped:
		read = parseEscaped
	case asTuple:
		read = parseTuple
	default:
		return nil, fmt.Errorf("no notation %q: there are bytes, text, hex, escaped and, for keys, tuple", string(n))
	}
	text, err := plainText(input)
	if err != nil {
		return nil, err
	}
	return read(text)
}

// plainText normalizes text that an editor or shell has saved. It removes a byte-order mark and the final newline,
// converts UTF-16 to UTF-8, and converts CRLF or CR line endings to LF.
func plainText(saved []byte) ([]byte, error) {
	text, err := textfile.Decode(saved)
	if err != nil {
		return nil, fmt.Errorf("not text in UTF-8 or UTF-16: %w", err)
	}
	return bytes.TrimSuffix(withLF(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))), []byte("\n")), nil
}

// withLF replaces each CR with LF if text has no LF. Otherwise a CR is data.
func withLF(text []byte) []byte {
	if bytes.Contains(text, []byte("\n")) {
		return text
	}
	return bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
}

func parseHex(text []byte) ([]byte, error) {
	digits := bytes.Join(bytes.Fields(text), nil)
	digits = bytes.TrimPrefix(digits, []byte("0x"))
	parsed, err := hex.AppendDecode(nil, digits)
	var invalid hex.InvalidByteError
	switch {
	case errors.As(err, &invalid):
		return nil, fmt.Errorf("%q is not a hexadecimal digit", rune(invalid))
	case err != nil:
		return nil, errors.New("an odd number of hexadecimal digits")
	}
	return parsed, nil
}

// parseEscaped decodes the backslash escapes of Go and C.
func parseEscaped(input []byte) (parsed []byte, err error) {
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
		return nil, "", fmt.Errorf(`invalid escape at %q; a backslash is written \\`, firstRunes(text, 4))
	}
	if multibyte {
		return utf8.AppendRune(dst, r), rest, nil
	}
	return append(dst, byte(r)), rest, nil
}

func isQuote(c byte) bool { return c == '"' || c == '\'' }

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

// appendQuoted appends b as [cutQuoted] reads it.
func appendQuoted(dst, b []byte) []byte {
	text := bytes.ReplaceAll(appendPrintable(nil, b, ""), []byte(`"`), []byte(`\"`))
	return append(append(append(dst, '"'), text...), '"')
}

func firstRunes(text string, n int) string {
	runes := []rune(text)
	return string(runes[:min(n, len(runes))])
}

// appendPrintable appends b in the notation [asEscaped]: backslashes and unprintable characters are escaped. Characters
// in except are not escaped.
func appendPrintable(dst, b []byte, except string) []byte {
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

// printJSON writes v as one line of JSON.
func printJSON(w io.Writer, v any) error {
	_, err := w.Write(append(appendEncoded(nil, v), '\n'))
	return err
}

// appendEncoded appends v as JSON, with unprintable characters escaped. v must be encodable.
func appendEncoded(dst []byte, v any) []byte {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(v)
	for _, r := range strings.TrimSuffix(text.String(), "\n") {
		switch {
		case strconv.IsPrint(r):
			dst = utf8.AppendRune(dst, r)
		case r > 0xFFFF:
			high, low := utf16.EncodeRune(r)
			dst = fmt.Appendf(dst, `\u%04x\u%04x`, high, low)
		default:
			dst = fmt.Appendf(dst, `\u%04x`, r)
		}
	}
	return dst
}
