package main

import (
	"fmt"
	"io"
)

// lineLimiter fails with a usage error as soon as a line exceeds a limit. It does not decode the text, so any CR or LF
// byte ends a line.
type lineLimiter struct {
	from  io.Reader
	limit int
	// name names the input in the error, and reason says what is wrong with the line.
	name, reason string
	// lines counts the finished lines, and length the bytes after them. last is the byte that ended the last line.
	lines, length int
	last          byte
}

// Read implements [io.Reader].
func (l *lineLimiter) Read(p []byte) (int, error) {
	n, err := l.from.Read(p[:min(len(p), l.limit)])
	for _, b := range p[:n] {
		if b != '\r' && b != '\n' {
			l.length++
			if l.length > l.limit {
				return 0, usageError(fmt.Sprintf("%s, line %d: %s", l.name, l.lines+1, l.reason))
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
