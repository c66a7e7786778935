package dump

import (
	"encoding/csv"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// csvLayout describes the table in a CSV or TSV file.
type csvLayout struct {
	separator byte
	// offset and line locate the header, or the first row of a file without one.
	offset, line int
	// key and value are the indexes of the two columns.
	key, value int
}

// maxHeaderLine is the last line in which a header is recognized.
const maxHeaderLine = 100

// layoutSearch finds the layout of a file from its first lines. It fails if they permit more than one.
type layoutSearch struct {
	opts *CSVOptions
	// names and numbers identify the key column and the value column. A number is 0 if the name applies.
	names   [2]string
	numbers [2]int
	// separators has the candidates.
	separators string
}

// newLayoutSearch validates the options.
func newLayoutSearch(opts *CSVOptions) (*layoutSearch, error) {
	s := &layoutSearch{opts: opts, names: [2]string{"key", "value"}, separators: ",;\t"}
	if opts.Separator != 0 {
		if !isSeparator(opts.Separator) {
			return nil, misuse("load", "CSV.Separator", "not a tab, a space or ASCII punctuation other than a double quote")
		}
		s.separators = string(opts.Separator)
	}
	if len(opts.Columns) == 0 {
		if opts.NoHeader {
			s.numbers = [2]int{1, 2}
		}
		return s, nil
	}
	if len(opts.Columns) != len(s.names) {
		return nil, misuse("load", "CSV.Columns", "not two columns, one for the key and one for the value")
	}
	for i, name := range opts.Columns {
		s.names[i] = strings.TrimSpace(name)
		switch n, err := strconv.Atoi(s.names[i]); {
		case err == nil && n > 0:
			s.numbers[i] = n
		case err == nil || s.names[i] == "":
			return nil, misuse("load", "CSV.Columns", "a column is neither a name nor a number from 1")
		case opts.NoHeader:
			return nil, misuse("load", "CSV.Columns", "without a header, columns have only numbers, such as 1,2")
		}
	}
	return s, nil
}

func isSeparator(c rune) bool {
	return c == '\t' || c >= ' ' && c <= '~' && c != '"' && !unicode.IsLetter(c) && !unicode.IsDigit(c)
}

// run returns the layout of the text that begins with head.
func (s *layoutSearch) run(head string) (csvLayout, error) {
	var above []string
	lines := strings.ReplaceAll(head, "\r", "\n") // has the same offsets
	for n, offset, end := 1, 0, 0; n <= maxHeaderLine && end < len(head); n, offset = n+1, end {
		line, _, _ := strings.Cut(lines[offset:], "\n")
		if end = offset + len(line) + 1; strings.HasPrefix(head[end-1:], "\r\n") {
			end++
		}
		if strings.Trim(line, " \""+s.separators+"\t") == "" || len(above) == 0 && s.takeSeparator(line) {
			continue
		}
		found, fields := s.match(lines[offset:])
		switch {
		case len(found) > 1:
			return csvLayout{}, formatError(n, "both %q and %q may separate the fields; name one with --separator",
				found[0].separator, found[1].separator)
		case len(found) == 1:
			found[0].offset, found[0].line = offset, n
			return found[0], s.check(found[0], fields, above)
		case s.opts.NoHeader:
			return csvLayout{}, formatError(n, "the row does not have the columns %d and %d, separated by one of %q; "+
				"remove a title, or name the separator with --separator", s.numbers[0], s.numbers[1], s.separators)
		}
		above = append(above, line)
	}
	return csvLayout{}, s.notFound(above)
}

// takeSeparator reports whether line is Excel's "sep=;". It then adopts the separator, unless the options have one.
func (s *layoutSearch) takeSeparator(line string) bool {
	line = strings.ToLower(strings.Trim(line, `"`))
	c, ok := strings.CutPrefix(line, "sep=")
	if !ok || len(c) != 1 || !isSeparator(rune(c[0])) {
		return false
	}
	if s.opts.Separator == 0 {
		s.separators = c
	}
	return true
}

// match returns a layout for each separator with which the first row of text has the two columns, and the fields for
// the last of them. Separators that leave stray quotes count only if no other one matches.
func (s *layoutSearch) match(text string) (found []csvLayout, fields []string) {
	for _, lazy := range []bool{false, true} {
		for _, separator := range []byte(s.separators) {
			row := firstRow(text, separator, lazy)
			key, value := s.column(row, 0), s.column(row, 1)
			isTitle := !s.opts.NoHeader && len(row) > 0 && strings.TrimSpace(strings.Join(row[1:], "")) == ""
			if key >= 0 && value >= 0 && !isTitle {
				found, fields = append(found, csvLayout{separator: separator, key: key, value: value}), row
			}
		}
		if len(found) > 0 {
			break
		}
		text, _, _ = strings.Cut(text, "\n") // a stray quote in a title must not include the header
	}
	return found, fields
}

// firstRow returns the fields of the first row of text, or nil if it is malformed.
func firstRow(text string, separator byte, lazy bool) []string {
	parser := csv.NewReader(strings.NewReader(text))
	parser.Comma, parser.LazyQuotes = rune(separator), lazy
	fields, err := parser.Read()
	if err != nil {
		return nil
	}
	return fields
}

// column returns the index in fields of the key column (0) or the value column (1), or -1.
func (s *layoutSearch) column(fields []string, which int) int {
	switch n := s.numbers[which]; {
	case n > len(fields):
		return -1
	case n > 0:
		return n - 1
	}
	return slices.IndexFunc(fields, func(field string) bool { return sameName(field, s.names[which]) })
}

// check rejects an ambiguous layout. fields is its first row, and above has the earlier lines that are not blank.
func (s *layoutSearch) check(l csvLayout, fields, above []string) error {
	width := len(fields)
	if s.opts.NoHeader && len(s.opts.Columns) == 0 && width > 2 {
		return formatError(l.line, "the row has %d fields; name the key and the value with --columns, such as 1,2", width)
	}
	for which, i := range []int{l.key, l.value} {
		if s.numbers[which] == 0 && s.column(fields[i+1:], which) >= 0 {
			return formatError(l.line, "two columns have the name %q; give their numbers with --columns", s.names[which])
		}
	}
	// A title is prose, with a space after each comma, or it leaves cells empty.
	isTitle := func(line string) bool {
		row := firstRow(line, l.separator, true)
		return len(row) != width || row[l.key] == "" || row[l.value] == "" || line[0] == '#' ||
			strings.HasPrefix(row[1], " ")
	}
	if len(above) > 0 && !slices.ContainsFunc(above, isTitle) {
		return formatError(l.line, "the rows above this header look like data; remove them if they are a title, or "+
			"use --no-header")
	}
	return nil
}

// notFound returns the error for a file without the expected header. lines has its first lines that are not blank.
func (s *layoutSearch) notFound(lines []string) error {
	switch {
	case len(lines) == 0:
		return formatError(0, "the input has only empty rows at its start")
	case strings.TrimSpace(lines[0]) == "[" || strings.HasPrefix(lines[0], "[{"):
		return formatError(0, "the input is a JSON array; convert it to JSON Lines, with one object a line")
	case lines[0][0] != '{' && len(lines) > 1 && strings.HasPrefix(lines[len(lines)/2], `{"`):
		return formatError(0, "the input looks like JSON Lines, but does not begin with an object; remove the other text")
	case len(s.opts.Columns) > 0:
		return formatError(0, "no header has the columns %q and %q, separated by one of %q; check --columns and "+
			"--separator", s.names[0], s.names[1], s.separators)
	}
	return formatError(0, `the input is not JSON Lines, and no CSV header names the columns "key" and "value"; `+
		"name other columns with --columns KEY,VALUE, or use --no-header if the first row holds data")
}
