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

// Source is a file with records. It is read twice; what is appended after the first time is left out.
type Source struct {
	// Name stands for it in reports.
	Name string
	Open func() (io.ReadCloser, error)
	// Log says that the records are part of a log: their lines may have prefixes, and lines that have nothing of a
	// record belong to other programs.
	Log bool
}

// Place is a line of a source.
type Place struct {
	Source string
	Line   int
}

// String implements [fmt.Stringer].
func (p Place) String() string { return fmt.Sprintf("%s, line %d", p.Source, p.Line) }

// FormatError is a source that has no record which this version can read.
type FormatError struct{ Source, Text string }

// Error implements error.
func (e *FormatError) Error() string { return e.Source + ": " + e.Text }

// maxLine bounds a line. Clients write at most 34 KB, which is twice as much in UTF-16.
const maxLine = 1 << 18

// pass is one reading of a source.
type pass struct {
	Source
	// take gets each line of a record. A line that was cut off by the end of its process has no kind.
	take func(l *record.Line, at Place) error
	// report gets the lines that take does not.
	report *Report

	line record.Line
	// begun: take has got a line. open: the last record has not ended. damaged: a line was unreadable.
	begun, open, damaged bool
	// other: a line was skipped, since it is not one of a record.
	other bool
	// bareCR: a line had several of a record, with CR between them.
	bareCR bool
	// cut is the number of an incomplete line, or 0. It is no fault if it is the last one of its record.
	cut int
}

// run reads the source up to a number of bytes, and returns how many it has read.
func (p *pass) run(limit int64) (size int64, err error) {
	file, err := p.Open()
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	rest := &io.LimitedReader{R: file, N: limit}
	from := bufio.NewReaderSize(rest, maxLine)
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

// onLong reads the rest of line n, which is longer than maxLine, and returns the error of the last read. If only zero
// bytes make the line so long, it returns the beginning; otherwise it counts the line.
func (p *pass) onLong(head []byte, from *bufio.Reader, n int) (text []byte, failure error) {
	const overlap = 128 // of two parts of the line, more than a number in UTF-16
	head = bytes.Clone(head)
	p.bareCR = p.bareCR || startAfterCR.Match(head)
	_, zeros := cutZeros(head)
	other, window := p.Log && !hasRemains(normalize(head)), head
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
		p.unreadable(n, "it is longer than any line of a record")
	}
	return nil, failure
}

// onText handles line n.
func (p *pass) onText(text []byte, n int) error {
	if text = trimEnd(text); p.line.Parse(text) {
		return p.onLine(n, false)
	}
	p.bareCR = p.bareCR || !p.begun && startAfterCR.Match(text)
	text, zeros := cutZeros(text)
	if text = normalize(text); len(text) == 0 {
		if zeros && p.begun { // they may have been the beginning of the next record
			return p.onCut(n, true)
		}
		p.other = p.other || zeros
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
		p.unreadable(n, defect(text))
	case first || p.open:
		return p.onCut(n, first)
	default:
		p.unreadable(n, incomplete)
	}
	return nil
}

// onCut handles line n, which is incomplete, and may be the first one of a record.
func (p *pass) onCut(n int, first bool) error {
	err := p.settleCut(first)
	p.cut = n
	return err
}

// onLine handles line n, which has been parsed. It is incomplete all the same if zero bytes follow, or if it lacks the
// pairs of its kind.
func (p *pass) onLine(n int, zeros bool) error {
	l := &p.line
	if err := p.settleCut(l.Kind == record.Opened); err != nil {
		return err
	}
	switch {
	case l.Kind == record.Opened && l.Numbers[0] != record.Version:
		return &FormatError{p.Name, fmt.Sprintf("a record of format %d, which this version does not know", l.Numbers[0])}
	case l.Kind != record.Opened && !p.begun && !p.damaged:
		return &FormatError{p.Name, fmt.Sprintf("no record of a client begins before line %d", n)}
	}
	p.begun, p.open = true, l.Kind != record.Ended
	if zeros || len(l.Pairs) == 0 && (l.Kind == record.Read || l.Kind == record.Locked || l.Kind == record.Written) {
		p.cut = n
	}
	return p.take(l, Place{p.Name, n})
}

func (p *pass) onEnd() error {
	if err := p.settleCut(true); err != nil || p.begun || !p.damaged && !p.other {
		return err
	}
	if p.bareCR {
		return &FormatError{p.Name, "its lines end with CR alone; save it with LF or CRLF"}
	}
	return &FormatError{p.Name, "no record of a client"}
}

const incomplete = "it is incomplete, and not the last line of a record"

// settleCut decides what an incomplete line was, now that it is known whether its record ends after it.
func (p *pass) settleCut(last bool) error {
	n := p.cut
	if n == 0 {
		return nil
	}
	p.cut = 0
	if !last {
		p.unreadable(n, incomplete)
		return nil
	}
	p.begun = true
	return p.take(&record.Line{}, Place{p.Name, n})
}

// skip counts a line that another program has written to the log.
func (p *pass) skip() {
	p.other = true
	p.report.OtherLines++
}

func (p *pass) unreadable(n int, reason string) {
	if cut := p.cut; cut != 0 {
		p.cut = 0
		p.unreadable(cut, incomplete)
	}
	p.damaged = true
	p.report.addUnreadable(UnreadableLine{Place{p.Name, n}, reason})
}
