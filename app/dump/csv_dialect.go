package dump

import (
	"strings"
	"unicode"

	"github.com/tikvx/tikvx/ports/enum"
)

// Dialect says how the fields of a CSV or TSV file are quoted or escaped. PostgreSQL and MySQL end every row with a
// line ending, so in their dialects a last row without one is an error, because the file may be cut off.
type Dialect uint8

const (
	// DialectDefault is DialectCSV, but fails with [ErrAmbiguous] if the file could be a database's text export with other
	// pairs. Quotes around a field count as such a difference only in TSV, or if an unquoted field has a quote.
	DialectDefault Dialect = iota
	// DialectCSV has fields that may be in double quotes, as in RFC 4180. A backslash is an ordinary character.
	DialectCSV
	// DialectPostgreSQL is the text format of PostgreSQL's COPY. It has no quotes, and the escapes \b, \f, \n, \r, \t, \v,
	// \ with up to three octal digits and \x with up to two hexadecimal ones. Any other character after a backslash stands
	// for itself. The field \N is NULL, and the line \. ends the data.
	DialectPostgreSQL
	// DialectMySQL is the default format of MySQL's SELECT INTO OUTFILE, and that of "mysql --batch". It has no quotes,
	// and the escapes \0, \b, \n, \r, \t and \Z. Any other character after a backslash stands for itself. The field \N is
	// NULL. MySQL does not escape CR, so rows end with LF, or with CRLF if the first row ends with CRLF.
	DialectMySQL
	// DialectNone has neither quotes nor escapes, so no field contains a separator or a line break.
	DialectNone
)

// String returns the name of the dialect in lower case.
func (d Dialect) String() string {
	return enum.Name(d, "Dialect", []string{"default", "csv", "postgresql", "mysql", "none"})
}

func (d Dialect) hasQuotes() bool  { return d == DialectDefault || d == DialectCSV }
func (d Dialect) hasEscapes() bool { return d == DialectPostgreSQL || d == DialectMySQL }

// maxEscape is the length of the longest escape, without its backslash.
const maxEscape = 3

// unescape returns the byte that the escape at the start of text stands for, and the escape's length. text follows the
// backslash, and is not empty.
func (d Dialect) unescape(text []byte) (c byte, length int) {
	letters, meanings := "0bnrtZ", "\x00\b\n\r\t\x1a"
	if d == DialectPostgreSQL {
		if c, n := leadingNumber(text, 8); n > 0 {
			return c, n
		}
		if c, n := leadingNumber(text[1:], 16); text[0] == 'x' && n > 0 {
			return c, 1 + n
		}
		letters, meanings = "bfnrtv", "\b\f\n\r\t\v"
	}
	if i := strings.IndexByte(letters, text[0]); i >= 0 {
		return meanings[i], 1
	}
	return text[0], 1
}

// leadingNumber returns the low byte of the number at the start of text, and its number of digits.
func leadingNumber(text []byte, base int) (c byte, digits int) {
	for ; digits < len(text); digits++ {
		digit := strings.IndexRune("0123456789abcdef"[:base], unicode.ToLower(rune(text[digits])))
		if digit < 0 {
			break
		}
		c = c*byte(base) + byte(digit)
	}
	return c, digits
}
