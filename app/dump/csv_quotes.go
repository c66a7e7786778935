package dump

import (
	"bufio"
	"errors"
	"io"
	"slices"

	"github.com/tikvx/tikvx/app/internal/dumpfile"
)

// quoteReading is how a row reads a quote that follows a dropped space in a column that is not loaded.
type quoteReading uint8

const (
	quotesUndecided quoteReading = iota
	quotesAsData
	quotesAsSyntax
)

// mayBeQuoted reports whether the quote that was just read, at the start of the current field f, opens that field.
//
// After a dropped space in a column that is not loaded, the quote may be data, as in `a, 1, "best one`. If it opened
// the field, the following rows could become part of that field without any error. Such a quote therefore opens a field
// only if the text would otherwise have a row with the wrong number of fields. Unless verbatim is set, none of the
// field's further lines may be a row.
func (r *csvRows) mayBeQuoted(f *csvField) bool {
	switch {
	case !r.dialect.hasQuotes():
		return false
	case !f.unspaced || r.loaded == nil || slices.Contains(r.loaded, r.count):
		return true
	case r.ignoredQuotes == quotesAsData:
		return false
	}
	length, hasSeparator, hasLines := r.peekQuoted()
	switch {
	case length == len(`"`): // the field is empty, and so may be the row
		return true
	case hasLines && r.keep == maxFields: // the number of fields is not known yet
		return false
	case !hasLines && (!hasSeparator || r.ignoredQuotes == quotesAsSyntax):
		return hasSeparator
	}
	allFit, hidesRow := r.tryAsData(length)
	switch {
	case allFit:
		r.ignoredQuotes = quotesAsData
		return false
	case hidesRow && !r.verbatim:
		return false
	}
	r.ignoredQuotes = quotesAsSyntax
	return true
}

// peekQuoted describes the field that follows an opening quote. length includes the closing quote. All results are zero
// unless a closing quote ends the field within the size of the buffer. It consumes nothing.
func (r *csvRows) peekQuoted() (length int, hasSeparator, hasLines bool) {
	for n, closed := 0, false; ; n++ {
		text, err := r.text.Peek(n + 1) // a later read returns the source's error again
		if err != nil {
			if closed && errors.Is(err, io.EOF) {
				return n, hasSeparator, hasLines
			}
			return 0, false, false
		}
		isSeparator, isLineEnd := text[n] == r.separator, dumpfile.IsLineEnd(text[n])
		switch {
		case text[n] == '"':
			closed = !closed
		case !closed:
			hasSeparator, hasLines = hasSeparator || isSeparator, hasLines || isLineEnd
		case isSeparator || isLineEnd:
			return n, hasSeparator, hasLines
		default:
			return 0, false, false
		}
	}
}

// tryAsData reads the rest of the current row, and the rows that begin in the next length bytes, as if no quote after a
// dropped space opened a column that is not loaded. It reports whether all of them have the expected number of fields,
// and whether any but the current one has. It consumes nothing.
func (r *csvRows) tryAsData(length int) (allFit, laterFits bool) {
	const chunk = 64
	ahead := &lookahead{text: r.text}
	rest := newCSVRows(bufio.NewReaderSize(ahead, chunk), r.csvSyntax, r.line, r.maxRow)
	rest.keep, rest.count, rest.loaded, rest.ignoredQuotes = 0, r.count, r.loaded, quotesAsData
	allFit = rest.readFields(inUnquoted) == nil && rest.count == r.keep
	for ahead.offset-rest.text.Buffered() < length {
		rest.startRow()
		rest.ignoredQuotes = quotesAsData
		if err := rest.readFields(fieldStart); err != nil || !rest.isEmpty() {
			fits := err == nil && rest.count == r.keep
			allFit, laterFits = allFit && fits, laterFits || fits
		}
	}
	return allFit, laterFits
}

// lookahead reads text without consuming it. It fails at the size of the text's buffer.
type lookahead struct {
	text   *bufio.Reader
	offset int
}

func (l *lookahead) Read(p []byte) (int, error) {
	if _, err := l.text.Peek(l.offset + 1); err != nil {
		return 0, err
	}
	buffered, _ := l.text.Peek(l.text.Buffered())
	n := copy(p, buffered[l.offset:])
	l.offset += n
	return n, nil
}
