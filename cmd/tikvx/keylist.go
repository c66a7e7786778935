package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/tikvx/tikvx/internal/textfile"
)

// readList reads keys from standard input, one per line, and skips empty lines. The list is text in any encoding of
// package textfile, or has binary keys. In text, a line of only white space is empty.
func (k *keyFlags) readList(ctx context.Context, s *streams) ([][]byte, error) {
	saved, err := readAll(ctx, "KEY", &lineLimiter{from: s.in})
	if err != nil {
		return nil, err
	}
	list, err := decodeKeyList(saved)
	if err != nil {
		return nil, usageError("standard input, " + err.Error())
	}
	isText := utf8.Valid(list) && bytes.IndexByte(list, 0) < 0
	if list = bytes.ReplaceAll(list, []byte("\r\n"), []byte("\n")); isText {
		list = withLF(list)
	}
	var keys [][]byte
	warned := false
	for i, line := range bytes.Split(list, []byte("\n")) {
		trimmed := bytes.TrimSpace(line)
		if len(line) == 0 || isText && len(trimmed) == 0 {
			continue
		}
		name := fmt.Sprint("standard input, line ", i+1)
		key, err := k.parse(name, string(line))
		switch {
		case err != nil:
			return nil, err
		case len(key) == 0:
			return nil, usageError(name + ": empty")
		case !isText || warned || notation(k.format) == asHex:
		case len(trimmed) < len(line), bytes.Contains(line, []byte("\r")):
			s.note("warning: %s: the key has a CR, or white space around it; it is used unchanged", name)
			warned = true
		}
		keys = append(keys, key)
	}
	if len(keys) == 0 {
		return nil, usageError("standard input is empty: it has no key")
	}
	return keys, nil
}

// maxKeyLine is the size of the longest key, with four characters for each byte and two bytes for each character.
const maxKeyLine = 8 << 16

// lineLimiter fails as soon as a line exceeds maxKeyLine. It does not decode the text, so any CR or LF byte ends a
// line.
type lineLimiter struct {
	from io.Reader
	// lines counts the finished lines, and length the bytes after them. last is the byte that ended the last line.
	lines, length int
	last          byte
}

func (l *lineLimiter) Read(p []byte) (int, error) {
	n, err := l.from.Read(p[:min(len(p), maxKeyLine)])
	for _, b := range p[:n] {
		if b != '\r' && b != '\n' {
			if l.length++; l.length > maxKeyLine {
				return 0, fmt.Errorf("standard input, line %d: longer than any key", l.lines+1)
			}
			continue
		}
		if crlf := b == '\n' && l.last == '\r' && l.length <= 1; !crlf {
			l.lines++
		}
		l.length, l.last = 0, b
	}
	return n, err
}

// decodeKeyList converts UTF-16 to UTF-8 and removes a byte-order mark. It returns other lists unchanged, because a key
// may have any bytes.
func decodeKeyList(saved []byte) ([]byte, error) {
	enc, bom := textfile.Detect(saved)
	if enc == textfile.UTF8 && !bytes.HasSuffix(saved, []byte("\n\x00")) {
		return saved[bom:], nil
	}
	text, err := textfile.Decode(saved)
	switch {
	case bom > 0, bytes.HasSuffix(saved, []byte("\n\x00")), bytes.HasSuffix(saved, []byte("\n\x00\x00\x00")):
	case err != nil, bytes.Contains(saved, []byte("\n")) && !bytes.Contains(text, []byte("\n")):
		return saved, nil // the first key only begins like UTF-16
	}
	return text, err
}
