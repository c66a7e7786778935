package dump

import (
	"slices"
	"strings"
)

// csvRival is another syntax in which a file may have been written. A file is ambiguous only if such a syntax fits its
// whole text, and gives other pairs.
type csvRival struct {
	separator byte
	// quotes is set if quotes enclose fields, and escapes if a backslash begins an escape.
	quotes, escapes bool

	// width is the number of fields in the first row, and count the number of separators in the current row.
	width, count int
	state        fieldState
	// filled is set if the current row has more than white space.
	filled bool
	// afterBackslash is set within an escape, and afterEscapedCR after the escape of a CR.
	afterBackslash, afterEscapedCR bool
}

// escapeLetters are the characters other than the separator that follow a backslash in a database's text export.
const escapeLetters = "\\bfnrtvxZ01234567\"'\t\r\n"

// accepts reads the next byte, and reports whether the syntax still fits.
func (v *csvRival) accepts(c byte) bool {
	endsEscapedCRLF := v.afterEscapedCR && c == '\n'
	v.afterEscapedCR = v.afterBackslash && c == '\r'
	v.filled = v.filled || c > ' '
	switch {
	case v.afterBackslash:
		v.afterBackslash = false
		return v.acceptsEscape(c)
	case c == '\\' && v.escapes:
		v.afterBackslash = true
	case v.state == inQuoted:
		if c == '"' {
			v.state = afterQuote
		}
	case c == v.separator:
		v.count++
		v.state = fieldStart
	case c == '\r', endsEscapedCRLF:
	case c == '\n':
		return v.endRow()
	case c == '"' && v.quotes:
		isLegal := v.state == fieldStart || v.state == afterQuote && !v.escapes
		v.state = inQuoted
		return isLegal
	case v.state == afterQuote:
		return false
	default:
		v.state = inUnquoted
	}
	return true
}

// acceptsEscape reads the byte after a backslash. \d in C:\dir, for example, is no escape.
func (v *csvRival) acceptsEscape(c byte) bool {
	switch {
	case c == 'N' && v.state == fieldStart:
		v.state = afterQuote // NULL is a whole field
		return true
	case v.state == inQuoted:
	case v.quotes, v.state == afterQuote:
		return false
	default:
		v.state = inUnquoted
	}
	return c == v.separator || strings.IndexByte(escapeLetters, c) >= 0
}

// endRow reports whether the current row is blank, or has as many fields as the first one, and at least two.
func (v *csvRival) endRow() bool {
	count, filled := v.count, v.filled
	v.count, v.filled, v.state = 0, false, fieldStart
	if filled && v.width == 0 {
		v.width = count + 1
	}
	return !filled || count > 0 && count+1 == v.width
}

// csvRivals holds the syntaxes that fit a text so far.
type csvRivals struct {
	fitting []csvRival
	// endsWithCR is set for a text whose lines end with CR alone.
	endsWithCR bool
	// isSyntax marks the bytes that have a meaning in one of the syntaxes.
	isSyntax [256]bool
	// plain counts the bytes since the last of those, other than white space, up to settledAfter.
	plain int
}

// settledAfter is the number of plain bytes after which an escape is over, so that further ones change no state.
const settledAfter = 2

// newCSVRivals returns all syntaxes with the given separators, for a text that begins with head.
func newCSVRivals(separators, head string) *csvRivals {
	r := &csvRivals{endsWithCR: !strings.Contains(head, "\n")}
	for _, c := range []byte(separators + "\"\\\r\n") {
		r.isSyntax[c] = true
	}
	for _, c := range []byte(separators) {
		r.fitting = append(r.fitting,
			csvRival{separator: c},                              // psql -A, sqlite3, cut
			csvRival{separator: c, escapes: true},               // COPY, INTO OUTFILE
			csvRival{separator: c, escapes: true, quotes: true}, // INTO OUTFILE with ENCLOSED BY
			csvRival{separator: c, quotes: true},                // CSV
		)
	}
	return r
}

// read drops the syntaxes that the next byte rules out.
func (r *csvRivals) read(c byte) {
	if r.isSyntax[c] || r.plain < settledAfter {
		r.step(c)
	}
}

// step passes a byte to each syntax. It is separate so that read, which runs for each byte of a file, can be inlined.
func (r *csvRivals) step(c byte) {
	if r.isSyntax[c] {
		r.plain = 0
	} else if c > ' ' {
		r.plain++
	}
	if c == '\r' && r.endsWithCR {
		c = '\n'
	}
	for i := len(r.fitting) - 1; i >= 0; i-- {
		if !r.fitting[i].accepts(c) {
			r.fitting = slices.Delete(r.fitting, i, i+1)
		}
	}
}

// end drops the syntaxes in which the text cannot end here.
func (r *csvRivals) end() {
	r.read('\n')
	r.drop(func(v csvRival) bool { return v.filled })
}

func (r *csvRivals) drop(isRuledOut func(csvRival) bool) {
	r.fitting = slices.DeleteFunc(r.fitting, isRuledOut)
}

// has reports whether a syntax that matches still fits.
func (r *csvRivals) has(matches func(csvRival) bool) bool {
	return slices.ContainsFunc(r.fitting, matches)
}
