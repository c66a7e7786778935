package audit

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/tikvx/tikvx/app/record"
)

// Source is a file with records. It is read twice; data that is appended after the first pass is ignored.
type Source struct {
	// Name identifies the source in reports.
	Name string
	Open func() (io.ReadCloser, error)
	// Log is set if the records are embedded in a log. Their lines may then have prefixes, and lines without any part of a
	// record are skipped.
	Log bool
}

// Place identifies a line of a source.
type Place struct {
	Source string
	Line   int
}

// String implements [fmt.Stringer].
func (p Place) String() string { return fmt.Sprintf("%s, line %d", p.Source, p.Line) }

// FormatError reports a source that has no record that this version can read.
type FormatError struct{ Source, Text string }

// Error implements error.
func (e *FormatError) Error() string { return e.Source + ": " + e.Text }

// maxLine is the maximum length of a line in bytes. Clients write lines of at most 34 KB, or twice that after
// conversion to UTF-16.
const maxLine = 1 << 18

// pass reads a source once, line by line.
type pass struct {
	Source
	// handle is called for each line of a record. For the truncated last line of a killed process, Kind is 0.
	handle func(l *record.Line, at Place) error
	// report counts the unreadable and skipped lines.
	report *Report

	line record.Line
	// begun is set once handle has been called. open is true until the current record ends. damaged is set once a line was
	// unreadable.
	begun, open, damaged bool
	// skipped is set once a line was skipped because it is not part of a record.
	skipped bool
	// incompleteLine is the number of a pending incomplete line, or 0. The line is tolerated if it turns out to be the
	// last of its record.
	incompleteLine int
}

// run reads at most limit bytes of the source, and returns the number of bytes read.
func (p *pass) run(limit int64) (size int64, err error) {
	file, err := p.Open()
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	rest := &io.LimitedReader{R: file, N: limit}
	from, err := withLF(rest)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", p.Name, err)
	}
	for n := 1; ; n++ {
		text, failure := from.ReadSlice('\n')
		if failure == bufio.ErrBufferFull {
			text, failure = p.onLong(text, from, n)
		}
		if failure != nil && failure != io.EOF {
			return 0, fmt.Errorf("%s: %w", p.Name, failure)
		}
		if err := p.onText(text, n); err != nil {
			return 0, err
		}
		if failure == io.EOF {
			return limit - rest.N, p.onEnd()
		}
	}
}

// onLong reads the rest of line n, which is longer than maxLine, and returns the error of the last read. If the excess
// consists of zero bytes, it returns the start of the line. Otherwise it counts the line as skipped or unreadable.
func (p *pass) onLong(head []byte, from *bufio.Reader, n int) (text []byte, failure error) {
	const overlap = 128 // bytes shared by consecutive chunks; longer than a number in UTF-16
	head = bytes.Clone(head)
	_, zeros := cutZeros(head)
	other, window := p.Log && !hasRecordFragment(normalize(head)), head
	for failure = bufio.ErrBufferFull; failure == bufio.ErrBufferFull; {
		text, failure = from.ReadSlice('\n')
		zeros = zeros && onlyZeros(text)
		window = slices.Concat(window[len(window)-overlap:], text)
		other = other && withoutPrefix(normalize(window)) == nil
	}
	switch {
	case zeros:
		return head, failure
	case other:
		p.skip()
	default:
		p.markUnreadable(n, "it is longer than any line of a record")
	}
	return nil, failure
}

// onText parses and handles line n.
func (p *pass) onText(text []byte, n int) error {
	if text = trimEnd(text); p.line.Parse(text) {
		return p.onLine(n, false)
	}
	text, zeros := cutZeros(text)
	if text = normalize(text); len(text) == 0 {
		if zeros && p.begun { // the zero bytes may have replaced the start of the next record
			return p.onIncomplete(n, true)
		}
		p.skipped = p.skipped || zeros
		return nil
	}
	if p.Log {
		if text = withoutPrefix(text); text == nil {
			p.skip()
			return nil
		}
	}
	switch first := record.Kind(text[0]) == record.Opened; {
	case p.line.Parse(text):
		return p.onLine(n, zeros)
	case !record.Truncated(text):
		p.markUnreadable(n, unreadableReason(text))
	case first || p.open:
		return p.onIncomplete(n, first)
	default:
		p.markUnreadable(n, reasonIncomplete)
	}
	return nil
}

// onIncomplete handles the incomplete line n. first is set if the line may be the first of a record.
func (p *pass) onIncomplete(n int, first bool) error {
	err := p.resolveIncomplete(first)
	p.incompleteLine = n
	return err
}

// onLine handles line n, which has been parsed. The line is still incomplete if zero bytes follow it, or if its kind
// requires pairs and it has none.
func (p *pass) onLine(n int, zeros bool) error {
	l := &p.line
	if err := p.resolveIncomplete(l.Kind == record.Opened); err != nil {
		return err
	}
	switch {
	case l.Kind == record.Opened && l.Numbers[0] != record.Version:
		return &FormatError{p.Name, fmt.Sprintf("a record of format %d, which this version does not know; "+
			"upgrade tikvx", l.Numbers[0])}
	case l.Kind != record.Opened && !p.begun && !p.damaged:
		return &FormatError{p.Name, fmt.Sprintf("no record of a client begins before line %d", n)}
	}
	p.begun, p.open = true, l.Kind != record.Ended
	if zeros || len(l.Pairs) == 0 && (l.Kind == record.Read || l.Kind == record.Locked || l.Kind == record.Written) {
		p.incompleteLine = n
	}
	return p.handle(l, Place{p.Name, n})
}

func (p *pass) onEnd() error {
	if err := p.resolveIncomplete(true); err != nil || p.begun || !p.damaged && !p.skipped {
		return err
	}
	return &FormatError{p.Name, "no record of a client"}
}

const reasonIncomplete = "it is incomplete, and not the last line of a record"

// resolveIncomplete handles the pending incomplete line, if any. The line is tolerated if last is set, meaning that it
// is the last line of its record. Otherwise the line is unreadable.
func (p *pass) resolveIncomplete(last bool) error {
	n := p.incompleteLine
	if n == 0 {
		return nil
	}
	p.incompleteLine = 0
	if !last {
		p.markUnreadable(n, reasonIncomplete)
		return nil
	}
	p.begun = true
	return p.handle(&record.Line{}, Place{p.Name, n})
}

// skip counts a line that another program has written to the log.
func (p *pass) skip() {
	p.skipped = true
	p.report.OtherLines++
}

func (p *pass) markUnreadable(n int, reason string) {
	if cut := p.incompleteLine; cut != 0 {
		p.incompleteLine = 0
		p.markUnreadable(cut, reasonIncomplete)
	}
	p.damaged = true
	p.report.addUnreadable(UnreadableLine{Place{p.Name, n}, reason})
}
