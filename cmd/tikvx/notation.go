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

	"github.com/tikvx/tikvx/cmd/tikvx/internal/syntax"
	"github.com/tikvx/tikvx/internal/textfile"
	"github.com/tikvx/tikvx/internal/tupletext"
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
		read = syntax.Unescape
	case asTuple:
		read = tupletext.Parse
	default:
		return nil, fmt.Errorf("unknown format %q: use bytes, text, hex, escaped or, for keys only, tuple", string(n))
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
