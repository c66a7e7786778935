package dump

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"github.com/tikvx/tikvx/internal/textfile"
)

// jsonSource reads JSON Lines: a dump, or rows without a first and a last line. It skips empty lines.
type jsonSource struct {
	text *bufio.Reader
	// line is the number of the line of the next byte.
	line    int
	rows    rowParser
	maxPair int
	// header is nil unless the input is a dump. sum is also nil if the dump was edited.
	header *Header
	sum    *checksum
	// last is the previous key of a dump.
	last []byte
	// ended is set once the last line of a dump is read.
	ended bool
}

// openJSON returns a source of pairs that have at most maxPair bytes. header is the first line of file, or nil. The
// rows of an edited dump may be any rows.
func openJSON(file io.Reader, header *Header, edited bool, maxPair int) (source, error) {
	s := &jsonSource{text: bufio.NewReaderSize(textfile.NewReader(file), blockSize), line: 1, maxPair: maxPair}
	if header == nil {
		return s, nil
	}
	s.header = header
	if !edited {
		s.sum = newChecksum()
	}
	if err := s.skipBlank(); err != nil {
		return nil, err
	}
	_, err := s.readObject()
	return s, err
}

// skipBlank drops white space, line endings, and the BOM of an appended file. It returns io.EOF if nothing follows.
func (s *jsonSource) skipBlank() error {
	first := s.line
	for n, afterCR := 0, false; n <= maxBlankBytes; n++ {
		next, err := s.text.Peek(1)
		if err != nil {
			return err
		}
		c, size := next[0], 1
		switch {
		case c == '\r', c == '\n' && !afterCR:
			s.line++
		case c == '\n', c == ' ', c == '\t':
		case c == bom[0]:
			if next, _ = s.text.Peek(len(bom)); string(next) != bom {
				return nil
			}
			size = len(bom)
		default:
			return nil
		}
		_, _ = s.text.Discard(size) // the bytes are buffered
		afterCR = c == '\r'
	}
	return blankError(first)
}

// readObject reads the line that begins at the next byte.
func (s *jsonSource) readObject() (object, error) {
	line, r := s.line, objectReader{text: s.text, maxPair: s.maxPair}
	o, err := r.read()
	if errors.Is(err, errNoObject) && s.header != nil {
		r.skipLine()
		if r.otherBytes > maxOtherBytes {
			err = errOtherText
		} else if r.readErr == nil && errors.Is(s.skipBlank(), io.EOF) {
			err = ErrIncomplete
		}
	}
	switch {
	case r.readErr != nil:
		return nil, r.readErr
	case err != nil:
		return nil, &FormatError{Line: line, Err: err}
	}
	return o, nil
}

// readFast reads a row of the usual form, if its whole line is buffered.
func (s *jsonSource) readFast() (pair, bool) {
	text, _ := s.text.Peek(s.text.Buffered())
	p, rest, ok := s.rows.parse(text)
	if !ok || len(rest) == 0 || !isLineEnd(rest[0]) {
		return pair{}, false
	}
	_, _ = s.text.Discard(len(text) - len(rest)) // the bytes are buffered
	return p, true
}

func (s *jsonSource) next() (pair, error) {
	switch err := s.skipBlank(); {
	case errors.Is(err, io.EOF) && s.header != nil && !s.ended:
		return pair{}, &FormatError{Err: ErrIncomplete}
	case err != nil:
		return pair{}, err
	}
	p, ok := s.readFast()
	if !ok {
		var err error
		if p, err = s.readOther(); err != nil {
			return pair{}, err
		}
	}
	p.line = s.line
	if s.sum == nil {
		return p, nil
	}
	switch {
	case s.sum.count > 0 && bytes.Compare(p.key, s.last) <= 0:
		return pair{}, formatError(p.line, "%w: the keys are not in ascending order", ErrChecksum)
	case !s.header.Range.Contains(p.key):
		return pair{}, formatError(p.line, "%w: the key is outside its range", ErrChecksum)
	}
	s.last = append(s.last[:0], p.key...)
	s.sum.add(&p)
	return p, nil
}

// readOther reads a line that the fast path has declined. It returns io.EOF for a valid last line.
func (s *jsonSource) readOther() (p pair, _ error) {
	o, err := s.readObject()
	switch {
	case err != nil:
		return pair{}, err
	case o[headerMember] != nil:
		err = errors.New("a dump begins within the input; load each dump by itself")
	case o[trailerMember] != nil && s.header == nil:
		err = errors.New("the last line of a dump whose first line is missing")
	case o[trailerMember] != nil && s.sum == nil:
		return pair{}, s.checkEnd()
	case o[trailerMember] != nil:
		if err = checkTrailer(o, s.sum); err == nil {
			return pair{}, s.checkEnd()
		}
	default:
		p, err = o.pair()
	}
	if err != nil {
		return pair{}, &FormatError{Line: s.line, Err: err}
	}
	return p, nil
}

// checkEnd returns io.EOF if nothing follows the last line.
func (s *jsonSource) checkEnd() error {
	err := s.skipBlank()
	if err == nil {
		return formatError(s.line, "text follows the last line of the dump; load each dump by itself")
	}
	s.ended = errors.Is(err, io.EOF)
	return err
}
