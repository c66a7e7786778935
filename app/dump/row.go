package dump

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/tikvx/tikvx/internal/jsonbytes"
)

// appendRow appends the line of a pair, as "tikvx scan --json" prints it.
func appendRow(dst []byte, p *pair) []byte {
	dst = jsonbytes.AppendMember(append(dst, '{'), "key", p.key)
	dst = jsonbytes.AppendMember(append(dst, ','), "value", p.value)
	if p.expires != 0 {
		dst = append(time.Unix(p.expires, 0).UTC().AppendFormat(append(dst, `,"expires":"`...), time.RFC3339), '"')
	}
	return append(dst, "}\n"...)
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

// cutMember decodes a member that begins with prefix, in either of the forms of jsonbytes.AppendMember.
func cutMember(dst, line []byte, prefix string) (_, rest []byte, ok bool) {
	if line, ok = bytes.CutPrefix(line, []byte(prefix)); !ok {
		return dst, nil, false
	}
	if line, ok = bytes.CutPrefix(line, []byte(`":"`)); ok {
		return jsonbytes.Unquote(dst, line)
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
	b, _, ok := jsonbytes.Unquote(nil, text)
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
