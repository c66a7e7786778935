package dump

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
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

// parse reads the row at the start of text, and returns the text after it. It returns false for all other rows, valid
// or not, which an objectReader handles.
func (r *rowParser) parse(text []byte) (p pair, rest []byte, ok bool) {
	if r.key, text, ok = cutMember(r.key[:0], text, `{"key`); !ok {
		return pair{}, nil, false
	}
	if r.value, text, ok = cutMember(r.value[:0], text, `,"value`); !ok {
		return pair{}, nil, false
	}
	p = pair{key: r.key, value: r.value}
	if rest, found := bytes.CutPrefix(text, []byte(`,"expires":"`)); found {
		var expires []byte
		expires, text, _ = bytes.Cut(rest, []byte(`"`))
		if p.expires, ok = parseExpiry(expires); !ok {
			return pair{}, nil, false
		}
	}
	rest, ok = bytes.CutPrefix(text, []byte("}"))
	return p, rest, ok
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
		var text string
		_ = json.Unmarshal(o["expires"], &text) // an empty string is rejected below
		var ok bool
		if p.expires, ok = parseExpiry([]byte(text)); !ok {
			return pair{}, errors.New(`"expires" is not a time such as 2026-05-04T12:00:00Z`)
		}
	}
	if len(o) > known {
		return pair{}, errors.New(`a member other than "key", "value" and "expires"`)
	}
	return p, nil
}
