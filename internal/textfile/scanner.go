package textfile

import (
	"bytes"
	"fmt"
	"io"
)

// bufferSize is the initial size of a scanner's buffer.
const bufferSize = 64 << 10

// Scanner reads a text file line by line. It decodes the file as [NewReader] does. A line ends with LF, CRLF, CR or
// the end of the file. Empty lines are returned like others.
type Scanner struct {
	src     io.Reader
	maxLine int
	// buffer[start:] is the text after the current line. buffer[start:lf] has no LF, and buffer[start:cr] no CR; the two
	// offsets keep the search linear.
	buffer        []byte
	start, lf, cr int
	// afterCR is set if the current line ended with CR, so that a following LF belongs to it.
	afterCR bool

	text []byte
	line int
	// readErr ends the scan once the buffer has no complete line. err is the error that has ended it.
	readErr, err error
}

// NewScanner returns a scanner of src. A line that has more than maxLine bytes in UTF-8, without its ending, stops the
// scan with an [*Error] as soon as that many bytes are read. Memory grows with the longest line, not with maxLine.
func NewScanner(src io.Reader, maxLine int) *Scanner {
	return &Scanner{src: NewReader(src), maxLine: maxLine, buffer: make([]byte, 0, bufferSize)}
}

// Scan advances to the next line. It returns false at the end of the file or after an error. A line that an error has
// cut short is not returned.
func (s *Scanner) Scan() bool {
	for s.text = nil; s.err == nil; {
		if s.afterCR && s.start < len(s.buffer) {
			if s.afterCR = false; s.buffer[s.start] == '\n' {
				s.start++
			}
		}
		s.lf, s.cr = s.find('\n', s.lf), s.find('\r', s.cr)
		switch end := min(s.lf, s.cr); {
		case end-s.start > s.maxLine:
			s.err = &Error{Line: s.line + 1, Cause: fmt.Sprintf("the line is longer than %d bytes", s.maxLine)}
		case end < len(s.buffer), s.readErr == io.EOF && end > s.start:
			s.text, s.start = s.buffer[s.start:end:end], min(end+1, len(s.buffer))
			s.afterCR = s.cr < s.lf
			s.line++
			return true
		case s.readErr != nil:
			s.err = s.readErr
		default:
			s.fill()
		}
	}
	return false
}

// find returns the offset of the first c after the current line, or the length of the buffer. The search resumes at
// from.
func (s *Scanner) find(c byte, from int) int {
	from = max(from, s.start)
	if i := bytes.IndexByte(s.buffer[from:], c); i >= 0 {
		return from + i
	}
	return len(s.buffer)
}

// fill drops the lines that have been returned, and reads more text.
func (s *Scanner) fill() {
	if s.start > 0 {
		s.buffer = s.buffer[:copy(s.buffer, s.buffer[s.start:])]
		s.start, s.lf, s.cr = 0, s.lf-s.start, s.cr-s.start
	}
	held := len(s.buffer)
	if held == cap(s.buffer) {
		s.buffer = append(make([]byte, 0, held+min(held, s.maxLine-held+1)), s.buffer...)
	}
	var n int
	n, s.readErr = s.src.Read(s.buffer[held:cap(s.buffer)])
	s.buffer = s.buffer[:held+n]
}

// Bytes returns the current line without its ending. It is valid until the next call of Scan.
func (s *Scanner) Bytes() []byte { return s.text }

// Line returns the number of the current line, counted from 1. After the scan it is the number of lines returned.
func (s *Scanner) Line() int { return s.line }

// Err returns the error that ended the scan: an [*Error], the error of the source, or nil at the end of the file.
func (s *Scanner) Err() error {
	if s.err == io.EOF {
		return nil
	}
	return s.err
}
