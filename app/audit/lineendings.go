package audit

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"regexp"
)

// recordAfterCR matches a text in which the start of a record line follows a CR.
var recordAfterCR = regexp.MustCompile(`\r.*\b[a-z] [0-9a-f]{16}`)

// withLF returns a buffered reader of file in which lines end with LF. A lone CR counts as a line ending only in the
// text before the first LF, and only if a record line follows a CR in that text. Such text results when a client
// appends to a file that was saved with CR line endings.
func withLF(file io.Reader) (*bufio.Reader, error) {
	from := bufio.NewReaderSize(file, maxLine)
	head, err := from.Peek(maxLine)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if first, _, _ := bytes.Cut(head, []byte("\n")); !recordAfterCR.Match(removeAll(first, "\x00")) {
		return from, nil
	}
	return bufio.NewReaderSize(io.MultiReader(&crLines{from: from}, from), maxLine), nil
}

// crLines reads up to the first LF, and replaces each CR with LF. It drops the CRs directly before the LF.
type crLines struct {
	from *bufio.Reader
	// pending is the number of CRs that were read and not yet returned.
	pending int
}

// Read implements [io.Reader].
func (r *crLines) Read(p []byte) (n int, _ error) {
	for n < len(p) {
		next, err := r.from.Peek(1)
		switch {
		case err != nil:
			return n, err
		case next[0] == '\n':
			return n, io.EOF
		case next[0] == '\r':
			r.pending++
		case r.pending > 0:
			p[n], n, r.pending = '\n', n+1, r.pending-1
			continue
		default:
			p[n], n = next[0], n+1
		}
		_, _ = r.from.Discard(1) // the byte is buffered
	}
	return n, nil
}
