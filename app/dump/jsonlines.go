package dump

import (
	"bytes"
	"errors"
	"io"

	"github.com/tikvx/tikvx/internal/jsonbytes"
	"github.com/tikvx/tikvx/internal/textfile"
)

// jsonSource reads JSON Lines: a dump, or rows without a first and a last line. It skips empty lines.
type jsonSource struct {
	lines *textfile.Scanner
	rows  rowParser
	// header is nil unless the input is a dump. sum is also nil if the dump was edited.
	header *Header
	sum    *checksum
	// last is the previous key of a dump.
	last []byte
	// ended is set once the last line of a dump is read.
	ended bool
}

// rowSlack is the room in a line for member names, white space and the time of expiry.
const rowSlack = 1 << 10

// openJSON returns a source of pairs that have at most maxPair bytes. header is the first line of text, or nil. The
// rows of an edited dump may be any rows.
func openJSON(text io.Reader, header *Header, edited bool, maxPair int) source {
	s := &jsonSource{header: header}
	maxLine := jsonbytes.UnitLen*maxPair + rowSlack
	if header == nil {
		s.lines = textfile.NewScanner(text, maxLine)
		return s
	}
	maxLine += jsonbytes.UnitLen * (len(header.Range.Start) + len(header.Range.End))
	if s.lines = textfile.NewScanner(text, maxLine); !edited {
		s.sum = newChecksum()
	}
	nextLine(s.lines) // skip the header
	return s
}

// nextLine returns the next line that is not blank, without surrounding white space. It returns nil at the end.
func nextLine(lines *textfile.Scanner) []byte {
	for lines.Scan() {
		if line := bytes.Trim(lines.Bytes(), " \t"); len(line) > 0 {
			return line
		}
	}
	return nil
}

func (s *jsonSource) next() (pair, error) {
	line := nextLine(s.lines)
	switch {
	case line != nil:
	case s.lines.Err() != nil:
		return pair{}, s.lines.Err()
	case s.header != nil && !s.ended:
		return pair{}, &FormatError{Err: ErrIncomplete}
	default:
		return pair{}, io.EOF
	}
	p, ok := s.rows.parse(line)
	if !ok {
		var err error
		if p, err = s.parseOther(line); err != nil {
			return pair{}, err
		}
	}
	if p.line = s.lines.Line(); s.sum == nil {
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

// parseOther reads a line that the fast path has declined. It returns io.EOF for a valid last line.
func (s *jsonSource) parseOther(line []byte) (p pair, _ error) {
	number := s.lines.Line()
	o, err := parseObject(line)
	switch {
	case errors.Is(err, errNoObject) && s.header != nil && nextLine(s.lines) == nil && s.lines.Err() == nil:
		err = ErrIncomplete
	case err != nil:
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
		return pair{}, &FormatError{Line: number, Err: err}
	}
	return p, nil
}

// checkEnd returns io.EOF if nothing follows the last line.
func (s *jsonSource) checkEnd() error {
	if nextLine(s.lines) != nil {
		return formatError(s.lines.Line(), "text follows the last line of the dump; load each dump by itself")
	}
	if err := s.lines.Err(); err != nil {
		return err
	}
	s.ended = true
	return io.EOF
}
