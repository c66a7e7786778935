package dump

import (
	"bufio"
	"errors"
	"io"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// maxFields is the greatest number of fields in a row.
const maxFields = 1 << 16

// endOfFileMark is the character that Windows appends to a text file when it joins files.
const endOfFileMark = 0x1a

// csvSyntax describes how text is split into rows and fields.
type csvSyntax struct {
	dialect   Dialect
	separator byte
	// spaced drops one space after each separator.
	spaced bool
}

// csvRows splits text into rows. It does not use encoding/csv, which accepts rows of any length and width, does not end
// a row at CR, changes a quoted CRLF to LF, and tolerates either all stray quotes or none.
type csvRows struct {
	csvSyntax
	text *bufio.Reader
	// maxRow is the maximum length of a row in the text. Only the first keep fields of a row are stored; later ones are
	// only counted.
	maxRow, keep int
	// line is the first line of the current row, and nextLine the line of the next byte.
	line, nextLine int
	afterCR        bool
	// endedCR is set once a row has ended with CR or CRLF, and endedLF once a row has ended with LF alone.
	endedCR, endedLF bool
	// unterminated is set if the current row ends with the text, without a line ending.
	unterminated bool
	// firstEnding is the line ending that all rows must have in DialectMySQL: that of the first row, unless it was preset.
	// It is empty until it is known.
	firstEnding string
	// loaded holds the indexes of the key column and the value column, and is nil while the header is read.
	loaded []int
	// ignoredQuotes says how the current row reads a quote after a dropped space in the other columns.
	ignoredQuotes quoteReading
	// verbatim lets such a quote enclose lines that could be rows.
	verbatim bool
	// rivals, if not nil, receives each byte of a text without escapes.
	rivals *csvRivals
	// hasDoubledQuote is set once a quoted field has contained a quote, and hasBareQuote once an unquoted field has.
	hasDoubledQuote, hasBareQuote bool

	// content holds the kept fields of the current row, without quotes and escapes. count is the number of all its
	// fields.
	content []byte
	fields  []csvField
	count   int
	// length is the number of bytes of the row in the text. An escape counts as one byte.
	length int
	// hasEscapedBreak is set if a backslash precedes a separator, a line ending or a quote, in a dialect that treats
	// backslashes as data. hasQuoted is set if a quote has opened a field.
	hasEscapedBreak, hasQuoted bool
	// blank is set if the text of the row has only separators, white space and the end-of-file mark of Windows. filled is
	// set if a field is not empty.
	blank, filled bool
}

// csvField describes a field of the current row.
type csvField struct {
	// start and end are offsets in the row's content.
	start, end int
	// unspaced is set if a space before the field was dropped.
	quoted, unspaced bool
	// marker is the character after the backslash of the field's last escape, or 0.
	marker byte
}

// newCSVRows returns the rows of text, which begins in the given line.
func newCSVRows(text *bufio.Reader, syntax csvSyntax, line, maxRow int) *csvRows {
	return &csvRows{csvSyntax: syntax, text: text, maxRow: maxRow, keep: maxFields, nextLine: line}
}

// field returns the content of a field, which is valid until the next row is read.
func (r *csvRows) field(i int) []byte {
	f := r.fields[i]
	return r.content[f.start:f.end:f.end]
}

// strings returns a copy of the fields.
func (r *csvRows) strings() []string {
	fields := make([]string, len(r.fields))
	for i := range fields {
		fields[i] = string(r.field(i))
	}
	return fields
}

// isEscape reports whether a field consists of a backslash and c, which is not the letter of an escape.
func (r *csvRows) isEscape(i int, c byte) bool {
	f := r.fields[i]
	return f.marker == c && f.end == f.start+1
}

// isEmpty reports whether the row has nothing to load.
func (r *csvRows) isEmpty() bool {
	return r.count == 1 && !r.filled || !r.dialect.hasEscapes() && (r.blank || !r.filled)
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

// readRow reads the text up to the next line ending that is neither quoted nor escaped.
func (r *csvRows) readRow() error {
	r.startRow()
	return r.readFields(fieldStart)
}

// startRow forgets the current row.
func (r *csvRows) startRow() {
	r.content, r.fields, r.count, r.line = r.content[:0], r.fields[:0], 0, r.nextLine
	r.blank, r.filled, r.length = true, false, 0
	r.hasEscapedBreak, r.hasQuoted, r.ignoredQuotes = false, false, quotesUndecided
}

// readFields reads the rest of the current row, from this state of a field.
func (r *csvRows) readFields(state fieldState) error {
	var f csvField
	for previous := byte(0); r.length <= r.maxRow; r.length++ {
		c, err := r.text.ReadByte()
		switch {
		case err == nil:
		case errors.Is(err, io.EOF) && state == inQuoted:
			return formatError(r.line, "a double quote is not closed before the end of the input")
		case errors.Is(err, io.EOF) && r.length > 0:
			r.unterminated = true
			r.endField(&f)
			return nil
		default:
			return err
		}
		endsCRLF := r.countLine(c)
		r.classify(previous, c)
		if r.rivals != nil {
			r.rivals.read(c)
		}
		previous = c
		switch {
		case state == inQuoted && c == '"':
			state = afterQuote
		case state == inQuoted:
			r.add(c)
		case r.dialect == DialectMySQL && (c == '\r' || c == '\n'):
			if ended, err := r.endsMySQLRow(c); ended {
				r.endField(&f)
				return err
			}
			r.add(c)
		case endsCRLF && r.length == 0:
			r.length-- // the rest of the previous row's ending
		case c == '\r', c == '\n':
			r.endedCR, r.endedLF = r.endedCR || c == '\r', r.endedLF || c == '\n'
			r.endField(&f)
			return nil
		case c == r.separator:
			r.endField(&f)
			state = fieldStart
		case c == ' ' && r.spaced && state == fieldStart && r.count > 0 && !f.unspaced:
			f.unspaced = true
		case c == '"' && state == fieldStart && r.mayBeQuoted(&f):
			state, f.quoted, r.hasQuoted = inQuoted, true, true
		case c == '"' && state == afterQuote:
			r.add(c)
			state, r.hasDoubledQuote = inQuoted, true
		case state == afterQuote:
			return formatError(r.line, `text follows the closing quote of a field; write a quote within quotes as ""`)
		case c == '\\' && r.dialect.hasEscapes():
			if err := r.readEscape(&f); err != nil {
				return err
			}
			previous = 0
		default:
			r.add(c)
			r.hasBareQuote = r.hasBareQuote || c == '"'
			state = inUnquoted
		}
	}
	return r.lengthError()
}

func (r *csvRows) lengthError() error {
	if r.hasQuoted {
		return formatError(r.line, "the row is longer than %d bytes, or a double quote is not closed", r.maxRow)
	}
	return formatError(r.line, "the row is longer than %d bytes", r.maxRow)
}

// classify updates the properties of the row for its next byte c.
func (r *csvRows) classify(previous, c byte) {
	isBreak := c == r.separator || dumpfile.IsLineEnd(c)
	if !isBreak && c != ' ' && c != '\t' && c != endOfFileMark {
		r.blank = false
	}
	if previous == '\\' && (isBreak || c == '"') {
		r.hasEscapedBreak = true
	}
}

// countLine counts the line that c ends, if any. It returns true if c is the LF of a CRLF, which ends no further line.
func (r *csvRows) countLine(c byte) bool {
	endsCRLF := r.afterCR && c == '\n'
	if r.afterCR = c == '\r'; r.afterCR || c == '\n' && !endsCRLF {
		r.nextLine++
	}
	return endsCRLF
}

// add appends a byte to the current field.
func (r *csvRows) add(c byte) {
	if r.filled = true; r.count < r.keep {
		r.content = append(r.content, c)
	}
}

// endField ends the field f, and resets f for the next.
func (r *csvRows) endField(f *csvField) {
	if r.count++; r.count <= r.keep {
		f.end = len(r.content)
		r.fields = append(r.fields, *f)
	}
	*f = csvField{start: len(r.content)}
}

// readEscape reads what follows a backslash in the field f.
func (r *csvRows) readEscape(f *csvField) error {
	text, err := r.text.Peek(maxEscape) // if text is not empty, a later read returns the error again
	switch {
	case len(text) > 0:
	case errors.Is(err, io.EOF):
		return formatError(r.line, "the input ends after a backslash")
	default:
		return err
	}
	c, length := r.dialect.unescape(text)
	f.marker = text[0]
	r.countLine(text[0])
	r.add(c)
	_, _ = r.text.Discard(length) // the bytes are buffered
	return nil
}

// endsMySQLRow reports whether c, which is CR or LF, ends a row. If a CRLF ends the row, it also consumes the LF.
func (r *csvRows) endsMySQLRow(c byte) (bool, error) {
	ending := "\n"
	if c == '\r' {
		if next, _ := r.text.Peek(1); string(next) != "\n" || r.firstEnding == "\n" {
			return false, nil
		}
		_, _ = r.text.Discard(1) // the byte is buffered
		r.countLine('\n')
		ending = "\r\n"
	}
	if r.firstEnding == "" {
		r.firstEnding = ending
	}
	if ending != r.firstEnding {
		return true, formatError(r.line, `the row ends with LF, but the first with CRLF; `+
			"if that CR is data, add --verbatim")
	}
	return true, nil
}
