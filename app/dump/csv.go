package dump

import (
	"bufio"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/internal/textfile"
)

// CSVOptions describe a CSV or TSV file. With the zero value, a header must name the columns "key" and "value".
//
// A field may be quoted as in RFC 4180, in TSV too. Its content is loaded unchanged, including spaces and quoted line
// breaks. All rows must have the same number of fields. Empty rows, other columns and a title above the header are
// ignored. The header must be within the first 100 lines and 64 KiB.
type CSVOptions struct {
	// Columns names the key column and the value column, in this order: by a name in the header, in any letter case, or
	// by a number, counted from 1.
	Columns []string
	// NoHeader means that the first row holds data. Columns must then be numbers, and is optional if the file has only two
	// columns.
	NoHeader bool
	// Separator is the ASCII character between fields. If it is 0, a first line such as "sep=;" names it, or it is the
	// only one of comma, semicolon and tab that gives the columns.
	Separator rune
}

// isCSV reports whether the input is CSV or TSV rather than JSON Lines. firstLine is its first line that is not blank.
func isCSV(firstLine []byte, opts *CSVOptions) bool {
	return firstLine[0] != '{' || len(opts.Columns) > 0 || opts.NoHeader || opts.Separator != 0
}

// csvSlack is the room in a row for other columns. It is also the size of the text that is searched for the header.
const csvSlack = 64 << 10

// csvSource reads the pairs of a CSV or TSV file.
type csvSource struct {
	rows *csvRows
	// key and value are the indexes of the two columns.
	key, value int
	// header is nil for a file without one.
	header []string
	// width is the number of fields in the first row, which is in line widthLine.
	width, widthLine int
	buffer           []byte
}

// openCSV returns a source of the pairs of a CSV or TSV file, which have at most maxPair bytes. file is decompressed,
// but not yet decoded as text.
func openCSV(file io.Reader, opts *CSVOptions, maxPair int) (source, error) {
	search, err := newLayoutSearch(opts)
	if err != nil {
		return nil, err
	}
	text := bufio.NewReaderSize(textfile.NewReader(file), csvSlack)
	head, readErr := text.Peek(csvSlack) // the reader repeats its error after the head
	layout, err := search.run(string(head))
	if err != nil {
		if readErr != nil && !errors.Is(readErr, io.EOF) {
			return nil, readErr
		}
		return nil, err
	}
	_, _ = text.Discard(layout.offset) // within the head
	s := &csvSource{key: layout.key, value: layout.value}
	s.rows = newCSVRows(text, layout.separator, layout.line, 2*maxPair+csvSlack) // quoting doubles each quote
	if !opts.NoHeader {
		fields, err := s.row()
		if err != nil {
			return nil, err
		}
		s.header = slices.Clone(fields)
	}
	return s, nil
}

// row returns the next row that is not empty.
func (s *csvSource) row() ([]string, error) {
	fields, err := s.rows.next()
	if err != nil {
		return nil, err
	}
	if s.width == 0 {
		s.width, s.widthLine = max(len(fields), s.key+1, s.value+1), s.rows.line
	}
	switch {
	case len(fields) > s.width:
		return nil, formatError(s.rows.line, "the row has %d fields, but line %d has %d; put a field that contains %q "+
			"in double quotes", len(fields), s.widthLine, s.width, s.rows.separator)
	case len(fields) < s.width:
		return nil, formatError(s.rows.line, "the row has only %d of the %d fields of line %d; complete or remove it, "+
			"or put a field with a line break in double quotes", len(fields), s.width, s.widthLine)
	}
	return fields, nil
}

func (s *csvSource) next() (pair, error) {
	fields, err := s.row()
	if err != nil {
		return pair{}, err
	}
	key, value := fields[s.key], fields[s.value]
	switch {
	case s.header == nil:
	case sameName(key, s.header[s.key]) && sameName(value, s.header[s.value]):
		return pair{}, formatError(s.rows.line, "the row repeats the header; remove it, or load each file by itself")
	case paddedAlike(key, s.header[s.key]), paddedAlike(value, s.header[s.value]):
		return pair{}, formatError(s.rows.line, "a field has spaces around it, as in the header; remove them here if "+
			"they are padding, or in the header if they are data")
	}
	s.buffer = append(append(s.buffer[:0], key...), value...)
	return pair{key: s.buffer[:len(key):len(key)], value: s.buffer[len(key):], line: s.rows.line}, nil
}

// sameName compares column names without letter case, surrounding spaces, and the BOM of an appended file.
func sameName(a, b string) bool {
	return strings.EqualFold(strings.TrimSpace(strings.TrimPrefix(a, "\ufeff")), strings.TrimSpace(b))
}

// paddedAlike reports whether a field and the name of its column both have spaces around them.
func paddedAlike(field, name string) bool {
	return strings.TrimSpace(name) != name && strings.TrimSpace(field) != field
}
