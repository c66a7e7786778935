package audit

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/tikvx/tikvx/app/record"
)

// Source is a file with records. It is read twice; what is appended after the first time is left out.
type Source struct {
	// Name stands for it in reports.
	Name string
	Open func() (io.ReadCloser, error)
	// Log says that the records are part of a log: their lines may have prefixes, and lines without a number of 16
	// hexadecimal digits belong to other programs.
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
	// other: a line of a log was not one of a record.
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
			p.onLong(text, n)
			for failure == bufio.ErrBufferFull {
				_, failure = from.ReadSlice('\n')
			}
			text = nil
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

// onLong handles the beginning of a line that is longer than maxLine.
func (p *pass) onLong(text []byte, n int) {
	p.bareCR = p.bareCR || startAfterCR.Match(text)
	if p.Log && withoutPrefix(normalize(text)) == nil {
		p.skip()
		return
	}
	p.unreadable(n, "it is longer than any line of a record")
}

// onText handles line n.
func (p *pass) onText(text []byte, n int) error {
	if text = trimEnd(text); p.line.Parse(text) {
		return p.onLine(n)
	}
	p.bareCR = p.bareCR || !p.begun && startAfterCR.Match(text)
	if text = normalize(text); len(text) == 0 {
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
		return p.onLine(n)
	case !record.Truncated(text):
		p.unreadable(n, defect(text))
	case first || p.open:
		if err := p.settleCut(first); err != nil {
			return err
		}
		p.cut = n
	default:
		p.unreadable(n, incomplete)
	}
	return nil
}

// onLine handles line n, which has been parsed.
func (p *pass) onLine(n int) error {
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
