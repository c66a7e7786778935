package dump

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"errors"
	"io"
	"slices"
	"strings"
)

// csvRows splits text into rows, and has encoding/csv parse one row at a time. On its own, encoding/csv accepts rows of
// any length, does not end a row at CR, changes a quoted CRLF to LF, and tolerates either all stray quotes or none.
type csvRows struct {
	text      *bufio.Reader
	separator byte
	maxRow    int
	// line is the first line of the current row, and nextLine the line of the next byte.
	line, nextLine int
	afterCR        bool

	// row is the current row, with quotedCR in place of each CR. parser reads it through parsed.
	row    []byte
	parsed bytes.Reader
	parser *csv.Reader
}

// quotedCR hides a CR from encoding/csv. Decoded text has no zero bytes.
const quotedCR = "\x00"

// newCSVRows returns the rows of text, which begins in the given line. A row has at most maxRow bytes.
func newCSVRows(text *bufio.Reader, separator byte, line, maxRow int) *csvRows {
	r := &csvRows{text: text, separator: separator, maxRow: maxRow, nextLine: line}
	r.parser = csv.NewReader(&r.parsed)
	r.parser.Comma, r.parser.FieldsPerRecord, r.parser.ReuseRecord = rune(separator), -1, true
	r.parser.LazyQuotes = true // allows a quote within an unquoted field; readRow rejects the other stray quotes
	return r
}

// next returns the fields of the next row that is not empty, or io.EOF. They are valid until the next call.
func (r *csvRows) next() ([]string, error) {
	for {
		if err := r.readRow(); err != nil {
			return nil, err
		}
		if isBlank(r.row, r.separator) {
			continue
		}
		r.row = append(r.row, '\n')
		r.parsed.Reset(r.row)
		fields, err := r.parser.Read()
		if err != nil {
			return nil, &FormatError{Line: r.line, Err: err}
		}
		for i := range fields {
			fields[i] = strings.ReplaceAll(fields[i], quotedCR, "\r")
		}
		if slices.ContainsFunc(fields, func(field string) bool { return field != "" }) {
			return fields, nil
		}
	}
}

// isBlank reports whether a row has only separators, white space and the end-of-file mark of Windows.
func isBlank(row []byte, separator byte) bool {
	return !slices.ContainsFunc(row, func(c byte) bool { return c != separator && c != ' ' && c != '\t' && c != 0x1a })
}

// fieldState is the position within a field.
type fieldState uint8

const (
	fieldStart fieldState = iota
	inUnquoted
	inQuoted
	// afterQuote follows a quote in a quoted field: the closing one, or the first of two.
	afterQuote
)

// readRow reads the text up to the next line ending outside quotes into r.row.
func (r *csvRows) readRow() error {
	r.row, r.line = r.row[:0], r.nextLine
	for state := fieldStart; len(r.row) <= r.maxRow; {
		c, err := r.text.ReadByte()
		switch {
		case err == nil:
		case errors.Is(err, io.EOF) && state == inQuoted:
			return formatError(r.line, "a double quote is not closed before the end of the input")
		case errors.Is(err, io.EOF) && len(r.row) > 0:
			return nil
		default:
			return err
		}
		endsCRLF := r.afterCR && c == '\n'
		if r.afterCR = c == '\r'; r.afterCR || c == '\n' && !endsCRLF {
			r.nextLine++
		}
		switch {
		case state == inQuoted && c == '"':
			state = afterQuote
		case state == inQuoted && c == '\r':
			c = quotedCR[0]
		case state == inQuoted:
		case endsCRLF:
			continue
		case c == '\r', c == '\n':
			return nil
		case c == r.separator:
			state = fieldStart
		case c == '"' && state != inUnquoted:
			state = inQuoted
		case state == afterQuote:
			return formatError(r.line, `text follows the closing quote of a field; write a quote within quotes as ""`)
		default:
			state = inUnquoted
		}
		r.row = append(r.row, c)
	}
	return formatError(r.line, "the row is longer than %d bytes, or a double quote is not closed", r.maxRow)
}
