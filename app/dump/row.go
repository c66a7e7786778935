package dump

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"
	"unicode/utf16"
	"unicode/utf8"
)

// appendRow appends the line of a pair, as "tikvx scan --json" prints it.
func appendRow(dst []byte, p *pair) []byte {
	dst = appendMember(append(dst, '{'), "key", p.key)
	dst = appendMember(append(dst, ','), "value", p.value)
	if p.expires != 0 {
		dst = append(time.Unix(p.expires, 0).UTC().AppendFormat(append(dst, `,"expires":"`...), time.RFC3339), '"')
	}
	return append(dst, "}\n"...)
}

// appendMember appends a member of a JSON object: name with a string if b is UTF-8, and otherwise name_hex with
// hexadecimal digits. Characters that are not printable are escaped.
func appendMember(dst []byte, name string, b []byte) []byte {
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

// unquote decodes a JSON string, of which text begins after the opening quote. It appends the bytes to dst, and returns
// the text after the closing quote. Unlike encoding/json, which substitutes U+FFFD, it rejects invalid UTF-8 and
// unpaired surrogates.
func unquote(dst, text []byte) (_, rest []byte, ok bool) {
	for {
		n := plainPrefix(text)
		dst, text = append(dst, text[:n]...), text[n:]
		switch {
		case len(text) == 0 || text[0] < ' ':
			return dst, nil, false
		case text[0] == '"':
			return dst, text[1:], true
		case text[0] == '\\':
			r, size := unescape(text)
			if size == 0 {
				return dst, nil, false
			}
			dst, text = utf8.AppendRune(dst, r), text[size:]
		default:
			r, size := utf8.DecodeRune(text)
			if r == utf8.RuneError && size == 1 {
				return dst, nil, false
			}
			dst, text = append(dst, text[:size]...), text[size:]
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
		return r, unitLen
	}
	if r = utf16.DecodeRune(r, parseUnit(text[unitLen:])); r == utf8.RuneError {
		return 0, 0
	}
	return r, 2 * unitLen
}

// unitLen is the length of an escaped UTF-16 code unit, and thus the greatest length of an escaped byte.
const unitLen = len(`\u0000`)

// parseUnit returns the escaped code unit at the start of text, or -1.
func parseUnit(text []byte) rune {
	var unit [2]byte
	if len(text) < unitLen || text[0] != '\\' || text[1] != 'u' {
		return -1
	}
	if _, err := hex.Decode(unit[:], text[2:unitLen]); err != nil {
		return -1
	}
	return rune(unit[0])<<8 | rune(unit[1])
}

// rowParser is the fast path for rows exactly as appendRow writes them. It reuses its memory.
type rowParser struct{ key, value []byte }

// parse returns false for all other lines, valid or not. parseObject handles them.
func (r *rowParser) parse(line []byte) (p pair, ok bool) {
	if r.key, line, ok = cutMember(r.key[:0], line, `{"key`); !ok {
		return pair{}, false
	}
	if r.value, line, ok = cutMember(r.value[:0], line, `,"value`); !ok {
		return pair{}, false
	}
	p = pair{key: r.key, value: r.value}
	if rest, found := bytes.CutPrefix(line, []byte(`,"expires":"`)); found {
		var expires []byte
		expires, line, _ = bytes.Cut(rest, []byte(`"`))
		if p.expires, ok = parseExpiry(expires); !ok {
			return pair{}, false
		}
	}
	return p, string(line) == "}"
}

// cutMember decodes a member that begins with prefix, in either of the forms of appendMember.
func cutMember(dst, line []byte, prefix string) (_, rest []byte, ok bool) {
	if line, ok = bytes.CutPrefix(line, []byte(prefix)); !ok {
		return dst, nil, false
	}
	if line, ok = bytes.CutPrefix(line, []byte(`":"`)); ok {
		return unquote(dst, line)
	}
	if line, ok = bytes.CutPrefix(line, []byte(`_hex":"`)); !ok {
		return dst, nil, false
	}
	digits, rest, closed := bytes.Cut(line, []byte(`"`))
	dst, err := hex.AppendDecode(dst, digits)
	return dst, rest, closed && err == nil
}

// parseExpiry converts a time in RFC 3339 into seconds since 1970. Earlier times become 1, since 0 means no expiry.
func parseExpiry(text []byte) (seconds int64, ok bool) {
	t, err := time.Parse(time.RFC3339, string(text))
	return max(t.Unix(), 1), err == nil
}

// object holds the members of a JSON object.
type object map[string]json.RawMessage

// errNoObject omits the error of encoding/json, which quotes the input.
var errNoObject = errors.New("not a JSON object")

// parseObject reads a line that holds one JSON object.
func parseObject(line []byte) (object, error) {
	d := json.NewDecoder(bytes.NewReader(line))
	if open, err := d.Token(); err != nil || open != json.Delim('{') {
		return nil, errNoObject
	}
	o := object{}
	for d.More() {
		token, err := d.Token()
		name, isName := token.(string)
		var value json.RawMessage
		if err != nil || !isName || d.Decode(&value) != nil {
			return nil, errNoObject
		}
		if o[name] != nil {
			return nil, errors.New("a member occurs twice")
		}
		o[name] = value
	}
	if end, err := d.Token(); err != nil || end != json.Delim('}') {
		return nil, errNoObject
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("text follows the JSON object; each object needs a line of its own")
	}
	return o, nil
}

// bytes decodes the member name or name_hex, of which exactly one must exist.
func (o object) bytes(name string) ([]byte, error) {
	text, digits := o[name], o[name+"_hex"]
	switch {
	case text == nil && digits == nil:
		return nil, fmt.Errorf(`no %s: "%[1]s" or "%[1]s_hex" is missing`, name)
	case text != nil && digits != nil:
		return nil, fmt.Errorf(`both "%s" and "%[1]s_hex"`, name)
	case text != nil:
		return o.string(name)
	}
	b, err := o.string(name + "_hex")
	if err != nil {
		return nil, err
	}
	if b, err = hex.AppendDecode(nil, b); err != nil {
		return nil, fmt.Errorf(`"%s_hex" is not pairs of hexadecimal digits`, name)
	}
	return b, nil
}

// string decodes a member that exists.
func (o object) string(name string) ([]byte, error) {
	text, isString := bytes.CutPrefix(o[name], []byte(`"`))
	if !isString {
		return nil, fmt.Errorf(`"%s" is not a string`, name)
	}
	b, _, ok := unquote(nil, text)
	if !ok {
		return nil, fmt.Errorf(`"%s" is not valid Unicode; save the file as UTF-8`, name)
	}
	return b, nil
}

// pair decodes a row. An unknown member is an error, since the load would lose it.
func (o object) pair() (p pair, err error) {
	if p.key, err = o.bytes("key"); err != nil {
		return pair{}, err
	}
	if p.value, err = o.bytes("value"); err != nil {
		return pair{}, err
	}
	known := 2
	if o["expires"] != nil {
		known++
		text, _ := o.string("expires") // an empty string is rejected below
		var ok bool
		if p.expires, ok = parseExpiry(text); !ok {
			return pair{}, errors.New(`"expires" is not a time such as 2026-05-04T12:00:00Z`)
		}
	}
	if len(o) > known {
		return pair{}, errors.New(`a member other than "key", "value" and "expires"`)
	}
	return p, nil
}
