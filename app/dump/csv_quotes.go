package dump

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"slices"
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
// only if the field ends in the same line, and if the row would otherwise have the wrong number of fields.
func (r *csvRows) mayBeQuoted(f *csvField) bool {
	switch {
	case !r.dialect.hasQuotes():
		return false
	case !f.unspaced || r.loaded == nil || slices.Contains(r.loaded, r.count):
		return true
	case r.ignoredQuotes == quotesAsData || !r.quotesSeparator():
		return false
	case r.ignoredQuotes == quotesUndecided && r.fitsUnquoted():
		r.ignoredQuotes = quotesAsData
		return false
	}
	r.ignoredQuotes = quotesAsSyntax
	return true
}

// quotesSeparator reports whether the text after an opening quote has a separator, and then a closing quote that ends
// the field, all in the current line. It consumes nothing, and looks no further than the size of the buffer.
func (r *csvRows) quotesSeparator() bool {
	hasSeparator, closed := false, false
	for n := 1; ; n++ {
		text, err := r.text.Peek(n) // a later read returns the source's error again
		if err != nil {
			return hasSeparator && closed && errors.Is(err, io.EOF)
		}
		switch c := text[n-1]; {
		case c == '"':
			closed = !closed
		case c == '\r', c == '\n':
			return hasSeparator && closed
		case closed:
			return hasSeparator && c == r.separator
		case c == r.separator:
			hasSeparator = true
		}
	}
}

// fitsUnquoted reports whether the current row ends in this line with the expected number of fields, if no further
// quote after a dropped space opens a column that is not loaded. The current field must be followed by a separator.
func (r *csvRows) fitsUnquoted() bool {
	line, whole := r.peekLine()
	if !whole {
		return false
	}
	line = line[bytes.IndexByte(line, r.separator):]
	rest := newCSVRows(bufio.NewReaderSize(bytes.NewReader(line), len(line)), r.csvSyntax, r.line, len(line))
	rest.keep, rest.count, rest.loaded, rest.ignoredQuotes = 0, r.count, r.loaded, quotesAsData
	return rest.readFields() == nil && rest.count == r.keep
}

// peekLine returns the rest of the current line without consuming it. whole is false if it does not fit the buffer.
func (r *csvRows) peekLine() (line []byte, whole bool) {
	for n := 1; ; n++ {
		text, err := r.text.Peek(n)
		if err != nil {
			return text, errors.Is(err, io.EOF)
		}
		if c := text[n-1]; c == '\r' || c == '\n' {
			return text[:n-1], true
		}
	}
}
