package dump

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/tikvx/tikvx/internal/textfile"
)

// CSVOptions describe a CSV or TSV file. With the zero value, a header must name the columns "key" and "value".
//
// By default a field may be quoted as in RFC 4180, in TSV too. Its content is loaded unchanged, including spaces and
// quoted line breaks. Only if the header has one space after each comma or semicolon, that space is dropped in all
// rows. All rows must have the same number of fields, at most 65,536. Empty rows and other columns are ignored.
//
// The header must be within the first 100 lines and 64 KiB after the skipped lines. A line above it is an error if it
// could be data, and is otherwise named in [LoadReport.Warnings].
type CSVOptions struct {
	// Columns names the key column and the value column, in this order: by a name in the header, in any letter case, or
	// by a number, counted from 1.
	Columns []string
	// NoHeader means that the first row holds data. Columns must then be numbers, and is optional if the file has only two
	// columns.
	NoHeader bool
	// Separator is the ASCII character between fields. If it is 0, a first line such as "sep=;" names it, or it is the
	// only one of comma, semicolon and tab that gives the columns. For PostgreSQL and MySQL the default is tab.
	Separator rune
	// Skip is the number of lines at the start of the file that are ignored, whatever they contain.
	Skip int
	// Dialect says how fields are quoted or escaped. A key or value that is NULL is an error.
	Dialect Dialect
}

// isCSV reports whether the input is CSV or TSV rather than JSON Lines. firstLine is its first line that is not blank.
func isCSV(firstLine []byte, opts *CSVOptions) bool {
	return firstLine[0] != '{' || len(opts.Columns) > 0 || opts.NoHeader || opts.Separator != 0 || opts.Skip != 0 ||
		opts.Dialect != DialectDefault
}

// csvSlack is the room in a row for other columns. It is also the size of the text that is searched for the header.
const csvSlack = 64 << 10

// dialectHint is the remedy for a TSV file that does not follow the rules of CSV.
const dialectHint = "name the format of the file with --dialect csv, postgresql, mysql or none"

// csvSource reads the pairs of a CSV or TSV file.
type csvSource struct {
	rows *csvRows
	// key and value are the indexes of the two columns.
	key, value int
	// header is nil for a file without one.
	header []string
	// width is the number of fields in the first row, which is in line widthLine.
	width, widthLine int
	// warnings name the lines that may be read otherwise than intended. warned has the texts of those about rows, each of
	// which is given once.
	warnings *ambiguities
	warned   []string
}

// openCSV returns a source of the pairs of a CSV or TSV file, which have at most maxPair bytes. file is decompressed,
// but not yet decoded as text.
func openCSV(file io.Reader, opts *CSVOptions, maxPair int, warnings *ambiguities) (source, error) {
	search, err := newLayoutSearch(opts, warnings)
	if err != nil {
		return nil, err
	}
	maxRow := 2*maxPair + csvSlack // quoting doubles each quote
	text := bufio.NewReaderSize(textfile.NewReader(file), csvSlack)
	if err := skipLines(text, opts.Skip, maxRow); err != nil {
		return nil, err
	}
	head, readErr := text.Peek(csvSlack) // the reader repeats its error after the head
	layout, err := search.run(string(head))
	if err != nil {
		if readErr != nil && !errors.Is(readErr, io.EOF) {
			return nil, readErr
		}
		return nil, err
	}
	_, _ = text.Discard(layout.offset) // within the head
	s := &csvSource{key: layout.key, value: layout.value, warnings: warnings}
	s.rows = newCSVRows(text, layout.csvSyntax, layout.line, maxRow)
	if !opts.NoHeader {
		if err := s.row(); err != nil {
			return nil, err
		}
		s.header = s.rows.strings()
	}
	return s, nil
}

// skipLines discards the first n lines of text, which have at most maxLine bytes each.
func skipLines(text *bufio.Reader, n, maxLine int) error {
	lines := newCSVRows(text, csvSyntax{dialect: DialectNone}, 1, maxLine)
	lines.keep = 0
	for range n {
		if err := lines.readRow(); errors.Is(err, io.EOF) {
			return formatError(0, "the input has fewer lines than the %d that --skip names", n)
		} else if err != nil {
			return err
		}
	}
	if next, _ := text.Peek(1); lines.afterCR && string(next) == "\n" {
		_, _ = text.Discard(1) // the byte is buffered
	}
	return nil
}

// guessesDialect reports whether the file is TSV of an unknown dialect.
func (s *csvSource) guessesDialect() bool {
	return s.rows.dialect == DialectDefault && s.rows.separator == '\t'
}

// row reads the next row that is not empty.
func (s *csvSource) row() error {
	err := s.rows.next()
	if err == nil {
		err = s.checkWidth()
	}
	if err == nil || !s.guessesDialect() {
		return err
	}
	if format := (*FormatError)(nil); errors.As(err, &format) {
		return formatError(format.Line, "%w; or "+dialectHint, format.Err)
	}
	return err
}

func (s *csvSource) checkWidth() error {
	r := s.rows
	if s.width == 0 {
		if r.count > maxFields {
			return formatError(r.line, "the row has %d fields, limit %d", r.count, maxFields)
		}
		s.width, s.widthLine = max(r.count, s.key+1, s.value+1), r.line
		r.keep = s.width
	}
	remedy := "in double quotes"
	if !r.dialect.hasQuotes() {
		remedy = "in a form that the dialect can read"
	}
	switch {
	case r.count > s.width:
		return formatError(r.line, "the row has %d fields, but line %d has %d; put a field that contains %q %s",
			r.count, s.widthLine, s.width, r.separator, remedy)
	case r.count < s.width:
		return formatError(r.line, "the row has only %d of the %d fields of line %d; complete or remove it, "+
			"or put a field with a line break %s", r.count, s.width, s.widthLine, remedy)
	}
	return nil
}

func (s *csvSource) next() (pair, error) {
	if err := s.row(); err != nil {
		return pair{}, err
	}
	p := pair{key: s.rows.field(s.key), value: s.rows.field(s.value), line: s.rows.line}
	if s.header != nil && sameName(string(p.key), s.header[s.key]) && sameName(string(p.value), s.header[s.value]) {
		return pair{}, formatError(p.line, "the row repeats the header; remove it, or load each file by itself")
	}
	if err := s.checkField(s.key, "key"); err != nil {
		return pair{}, err
	}
	if err := s.checkField(s.value, "value"); err != nil {
		return pair{}, err
	}
	if s.guessesDialect() && (slices.ContainsFunc(s.rows.fields, func(f csvField) bool { return f.quoted }) ||
		bytes.IndexByte(p.key, '\\') >= 0 || bytes.IndexByte(p.value, '\\') >= 0) {
		s.warn("quotes are removed and backslashes are kept, as in CSV, which is wrong for an export of a database; " +
			dialectHint)
	}
	if s.guessesDialect() && s.rows.endedCR && s.rows.endedLF {
		s.warn("the line endings are mixed, and each CR ends a row, although MySQL writes it as data; " + dialectHint)
	}
	return p, nil
}

// checkField rejects a field of the key or value column that cannot be loaded, or warns of it.
func (s *csvSource) checkField(i int, column string) error {
	r := s.rows
	f, text := r.fields[i], r.field(i)
	switch {
	case r.isEscape(i, 'N'):
		return formatError(r.line, "the %s is NULL; leave such rows out of the export, or replace NULL there", column)
	case s.header != nil && paddedAlike(text, s.header[i]), f.unspaced && !f.quoted && bytes.HasPrefix(text, []byte(" ")):
		return formatError(r.line, "a field has spaces around it, as in the header; remove them here if they are "+
			"padding, or in the header if they are data")
	case f.unspaced:
		s.warn("the space after the separator is dropped, as in the header; remove it in the header if it is data")
	case r.dialect == DialectMySQL && string(text) == "NULL":
		s.warn(`the text NULL is loaded as it is, although "mysql --batch" also writes it for a NULL`)
	case r.dialect == DialectDefault && !s.guessesDialect() && !f.quoted && string(text) == `\N`:
		s.warn(`the text \N is loaded as it is, although databases write it for a NULL; ` + dialectHint)
	case r.dialect.hasEscapes() && r.separator != '\t' && len(text) > 1 && text[0] == '"' && text[len(text)-1] == '"':
		s.warn("the quotes around a field are loaded as data; if they are not, export without quotes, or use --dialect csv")
	}
	return nil
}

// warn adds a warning about the current row, unless an earlier row has got it.
func (s *csvSource) warn(text string) {
	if !slices.Contains(s.warned, text) {
		s.warned = append(s.warned, text)
		s.warnings.add(s.rows.line, "line %d, and maybe later ones: %s", s.rows.line, text)
	}
}

// sameName compares column names without letter case, surrounding spaces, and the BOM of an appended file.
func sameName(a, b string) bool {
	return strings.EqualFold(strings.TrimSpace(strings.TrimPrefix(a, "\ufeff")), strings.TrimSpace(b))
}

// paddedAlike reports whether a field and the name of its column both have spaces around them.
func paddedAlike(field []byte, name string) bool {
	return strings.TrimSpace(name) != name && len(bytes.TrimSpace(field)) != len(field)
}
