package dumpfile

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"time"

	"github.com/tikvx/tikvx/internal/jsonbytes"
)

// AppendRow appends the line of a pair, as "tikvx scan --json" prints it.
func AppendRow(dst []byte, p *Pair) []byte {
	dst = jsonbytes.AppendMember(append(dst, '{'), "key", p.Key)
	dst = jsonbytes.AppendMember(append(dst, ','), "value", p.Value)
	if p.Expires != 0 {
		dst = append(time.Unix(p.Expires, 0).UTC().AppendFormat(append(dst, `,"expires":"`...), time.RFC3339), '"')
	}
	return append(dst, "}\n"...)
}

// RowParser is the fast path for rows exactly as AppendRow writes them. It reuses its memory.
type RowParser struct{ key, value []byte }

// Parse reads the row at the start of text, and returns the text after it. It returns false for all other rows, valid
// or not, which an objectReader handles.
func (r *RowParser) Parse(text []byte) (p Pair, rest []byte, ok bool) {
	if r.key, text, ok = CutMember(r.key[:0], text, `{"key`); !ok {
		return Pair{}, nil, false
	}
	if r.value, text, ok = CutMember(r.value[:0], text, `,"value`); !ok {
		return Pair{}, nil, false
	}
	p = Pair{Key: r.key, Value: r.value}
	if rest, found := bytes.CutPrefix(text, []byte(`,"expires":"`)); found {
		var expires []byte
		expires, text, _ = bytes.Cut(rest, []byte(`"`))
		if p.Expires, ok = parseExpiry(expires); !ok {
			return Pair{}, nil, false
		}
	}
	rest, ok = bytes.CutPrefix(text, []byte("}"))
	return p, rest, ok
}

// CutMember decodes a member that begins with prefix, in either of the forms of jsonbytes.AppendMember.
func CutMember(dst, line []byte, prefix string) (_, rest []byte, ok bool) {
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

// Pair decodes a row. An unknown member is an error, since the load would lose it.
func (o Object) Pair() (p Pair, err error) {
	if p.Key, err = o.bytes("key"); err != nil {
		return Pair{}, err
	}
	if p.Value, err = o.bytes("value"); err != nil {
		return Pair{}, err
	}
	known := 2
	if o["expires"] != nil {
		known++
		var text string
		_ = json.Unmarshal(o["expires"], &text) // an empty string is rejected below
		var ok bool
		if p.Expires, ok = parseExpiry([]byte(text)); !ok {
			return Pair{}, errors.New(`"expires" is not a time such as 2026-05-04T12:00:00Z`)
		}
	}
	if len(o) > known {
		return Pair{}, errors.New(`a member other than "key", "value" and "expires"`)
	}
	return p, nil
}
