package dump

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// csvDoubts warns of the rows of a CSV or TSV file whose pairs depend on which program wrote the file. Each warning is
// given once, for the first such row, and names the flag that resolves the ambiguity.
type csvDoubts struct {
	source   *csvSource
	opts     *CSVOptions
	warnings *ambiguities
	// warned lists the texts of the warnings so far.
	warned []string
	// asksOfEmpty is copied from [pairRules].
	asksOfEmpty bool

	// Each of these is the first line with a certain ambiguity, or 0 if there is none yet. In quoteLine, escapeLine and
	// crLine, the pair depends on whether quotes, backslashes and CRs, respectively, are data. In spaceLine, a space after
	// a separator is dropped. In openQuoteLine, a quote after such a space is not closed.
	quoteLine, escapeLine, crLine, spaceLine, openQuoteLine int
	// plainWidth is the number of fields in each line if quotes are data. needsQuotes is set once the file cannot be read
	// that way, which shows that it is CSV.
	plainWidth  int
	needsQuotes bool
	// candidates lists the other common separators that could also split all rows so far. hasQuote is set once a row
	// has a quote.
	candidates []byte
	hasQuote   bool
	// rows is the number of rows with data, and firstLine is the line of the first. enclosedRows counts the rows that look
	// as if MySQL had written them with ENCLOSED BY.
	rows, enclosedRows, firstLine int
}

func newCSVDoubts(s *csvSource, opts *CSVOptions, rules pairRules, warnings *ambiguities) csvDoubts {
	d := csvDoubts{source: s, opts: opts, warnings: warnings, asksOfEmpty: rules.asksOfEmpty}
	if opts.NoHeader && len(opts.Columns) == 0 {
		d.plainWidth = 2
	}
	if opts.NoHeader && opts.Separator == 0 && !opts.Dialect.hasEscapes() {
		common := []byte(detectedSeparators + "|")
		d.candidates = slices.DeleteFunc(common, func(c byte) bool { return c == s.rows.separator })
	}
	return d
}

// warn adds a warning about the current row, unless an earlier row has caused the same warning.
func (d *csvDoubts) warn(text string) { d.warnAt(d.source.rows.line, text) }

// warnAt is warn for any line. It does nothing for the line 0.
func (d *csvDoubts) warnAt(line int, text string) {
	if line > 0 && !slices.Contains(d.warned, text) {
		d.warned = append(d.warned, text)
		d.warnings.add(line, "line %d, and maybe later ones: %s", line, text)
	}
}

// dialectHint is the remedy for a file that may not follow the rules of CSV.
func (d *csvDoubts) dialectHint() string {
	const hint = "name the format of the file with --dialect csv, postgresql, mysql or none"
	if separator := d.source.rows.separator; separator != '\t' && d.opts.Separator == 0 {
		return fmt.Sprintf("%s, and add --separator %q", hint, separator)
	}
	return hint
}

// couldBeDialect reports whether the error in the current row may come from a wrong guess of the dialect.
func (d *csvDoubts) couldBeDialect() bool {
	r := d.source.rows
	return r.dialect == DialectDefault && (r.separator == '\t' || r.hasEscapedBreak || r.hasQuoted && !d.needsQuotes)
}

// checkSyntax looks for other ways to split the current row, which may be the header or empty.
func (d *csvDoubts) checkSyntax() {
	r := d.source.rows
	if r.dialect != DialectDefault {
		return
	}
	if d.crLine == 0 && r.endedCR && r.endedLF {
		d.crLine = r.line
	}
	if d.escapeLine == 0 && r.hasEscapedBreak {
		d.escapeLine = r.line
	}
	if !d.needsQuotes && r.count == len(r.fields) {
		d.checkQuotes()
	}
}

// checkQuotes rereads the current row as a dialect without quotes would. It sets quoteLine if that gives another pair,
// and needsQuotes if it gives rows of different widths, which rules such a dialect out.
func (d *csvDoubts) checkQuotes() {
	r := d.source.rows
	var widths []int
	width, matters, hasCR := 0, false, false
	for i, f := range r.fields {
		width++
		if !f.quoted {
			continue
		}
		if r.loaded == nil {
			d.needsQuotes = true // this is the header, and quotes would not be part of a column's name
			return
		}
		matters = matters || slices.Contains(r.loaded, i)
		text := r.field(i)
		for j, c := range text {
			switch {
			case c == r.separator:
				width++
			case c == '\n':
				// In a dialect without quotes, a row would end here. Two different row widths are enough to rule such a
				// dialect out, so widths keeps at most three entries.
				widths, width = slices.Compact(append(widths[:min(len(widths), 2)], width)), 1
			case c == '\r':
				hasCR = hasCR || !bytes.HasPrefix(text[j:], []byte("\r\n"))
			default:
				continue
			}
			matters = true
		}
	}
	if !matters && (r.isEmpty() || d.plainWidth == width) {
		return
	}
	if matters && d.quoteLine == 0 {
		d.quoteLine = r.line
	}
	if hasCR || r.hasEscapedBreak || r.isEmpty() {
		return // the other dialects differ in how they split this row
	}
	widths = append(widths, width)
	if d.plainWidth == 0 {
		d.plainWidth = widths[0]
	}
	d.needsQuotes = slices.ContainsFunc(widths, func(w int) bool { return w != d.plainWidth })
}

// checkRow looks for other meanings of the current row, which has data.
func (d *csvDoubts) checkRow() {
	s, r := d.source, d.source.rows
	if d.rows == 0 {
		d.firstLine = r.line
	}
	d.rows++
	d.checkField(s.key)
	d.checkField(s.value)
	if len(d.candidates) > 0 {
		d.checkCandidates()
	}
	if r.spaced && !d.opts.Spaced {
		d.checkSpaces()
	}
	if d.asksOfEmpty && len(r.field(s.value)) == 0 && !r.fields[s.value].quoted && !r.dialect.hasEscapes() {
		d.warn("an empty field is loaded as an empty value, although databases write it for a NULL; " +
			"--allow-empty confirms that")
	}
	if d.opts.Verbatim {
		return
	}
	if r.dialect == DialectMySQL && isEnclosed(r) {
		d.enclosedRows++
	}
	d.checkJoin()
	if last := r.count - 1; slices.Contains(r.loaded, last) {
		d.checkEnding(last)
	}
}

// checkEnding looks for other meanings of the end of the current row, whose last field is loaded.
func (d *csvDoubts) checkEnding(last int) {
	r := d.source.rows
	if r.firstEnding == "\r\n" && d.opts.NoHeader {
		d.warn("the CR at the end of the row is dropped, although MySQL writes it as data; add --verbatim to load it, " +
			"or convert the line endings to LF")
	}
	if f := r.fields[last]; r.unterminated && !f.quoted && f.marker != 'Z' &&
		bytes.HasSuffix(r.field(last), []byte{endOfFileMark}) {
		d.warn("the file ends with an end-of-file mark, as if files were joined, which is loaded as data; " +
			"remove it, or add --verbatim")
	}
}

// checkField looks for other meanings of the key or the value.
func (d *csvDoubts) checkField(i int) {
	r := d.source.rows
	quoted, text := r.fields[i].quoted, r.field(i)
	switch {
	case r.dialect == DialectDefault && !quoted && (string(text) == `\N` || string(text) == "NULL"):
		d.warn("the text " + string(text) + " is loaded as it is, although databases write it for a NULL; " +
			d.dialectHint())
	case r.dialect == DialectDefault && d.escapeLine == 0 && looksEscaped(text, r.separator):
		d.escapeLine = r.line
	case d.opts.Verbatim:
	case r.dialect == DialectMySQL && string(text) == "NULL":
		d.warn(`the text NULL is loaded as it is, although "mysql --batch" also writes it for a NULL; ` +
			"--verbatim confirms that")
	case r.dialect.hasEscapes() && r.separator != '\t' && len(text) > 1 && text[0] == '"' && text[len(text)-1] == '"':
		d.warn(quotesAreData)
	}
}

const quotesAreData = "the quotes around a field are loaded as data; --verbatim confirms that; otherwise export " +
	"without quotes, or as CSV for --dialect csv"

// looksEscaped reports whether a field has backslashes that could all be a database's escapes. That is false for
// C:\dir, for example, because \d is no escape. TSV rarely follows the rules of CSV, so in TSV every backslash counts
// as an escape.
func looksEscaped(text []byte, separator byte) bool {
	_, rest, found := bytes.Cut(text, []byte(`\`))
	for more := found; more && len(rest) > 0 && separator != '\t'; {
		if rest[0] != separator && strings.IndexByte("\\bfnrtvxNZ01234567\"'\t\r\n", rest[0]) < 0 {
			return false
		}
		_, rest, more = bytes.Cut(rest[1:], []byte(`\`))
	}
	return found
}

// isEnclosed reports whether MySQL could have written the current row with ENCLOSED BY, which may leave numbers bare
// and does not escape separators. Numbers aside, such a row begins and ends with a quote.
func isEnclosed(r *csvRows) bool {
	var first, last []byte
	for i := range r.fields {
		if text := r.field(i); len(bytes.TrimLeft(text, "0123456789+-.e")) > 0 && !r.isEscape(i, 'N') {
			last = text
			if first == nil {
				first = text
			}
		}
	}
	return bytes.HasPrefix(first, []byte(`"`)) && bytes.HasSuffix(last, []byte(`"`))
}

// checkCandidates removes from d.candidates the separators that do not occur in the current row. It removes no more
// after a row with a quote: with another separator, later rows could be the rest of a quoted field.
func (d *csvDoubts) checkCandidates() {
	r := d.source.rows
	if d.rows == 1 || !d.hasQuote {
		d.candidates = slices.DeleteFunc(d.candidates, func(c byte) bool { return bytes.IndexByte(r.content, c) < 0 })
	}
	d.hasQuote = d.hasQuote || bytes.IndexByte(r.content, '"') >= 0
}

// checkSpaces records the ambiguities that arise when the space after each separator is dropped because the header has
// such spaces: see spaceLine and openQuoteLine.
func (d *csvDoubts) checkSpaces() {
	r := d.source.rows
	for i, f := range r.fields {
		switch text := r.field(i); {
		case !f.unspaced:
		case slices.Contains(r.loaded, i):
			d.spaceLine = cmp.Or(d.spaceLine, r.line)
		case bytes.HasPrefix(text, []byte(`"`)) && bytes.Count(text, []byte(`"`))%2 == 1:
			d.openQuoteLine = cmp.Or(d.openQuoteLine, r.line)
		}
	}
}

// checkJoin warns if the row looks like the start of an appended file: it has a byte-order mark or an end-of-file mark,
// or repeats the header.
func (d *csvDoubts) checkJoin() {
	s, r := d.source, d.source.rows
	rest, isMarked := cutJoinMarks(r.field(0))
	if isMarked && !r.fields[0].quoted && (slices.Contains(r.loaded, 0) || bytes.HasPrefix(rest, []byte(`"`))) {
		d.warn("the row begins with a byte-order or end-of-file mark, as if files were joined, which is loaded as data; " +
			"remove it, or add --verbatim")
	}
	key, value := "key", "value"
	if s.header != nil {
		key, value = s.header[s.key], s.header[s.value]
	}
	hasName := func(name string) bool {
		for i := range r.fields {
			if isName(r.field(i), name) {
				return true
			}
		}
		return false
	}
	if hasName(key) && hasName(value) {
		d.warn("the row looks like a header, and is loaded as data; load each file by itself, or add --verbatim")
	}
}

// finish adds the warnings that depend on the whole file.
func (d *csvDoubts) finish() {
	line := d.escapeLine
	if d.quoteLine > 0 && !d.needsQuotes && (line == 0 || d.quoteLine < line) {
		line = d.quoteLine
	}
	separator := d.source.rows.separator
	confirmSpace := fmt.Sprintf("--separator '%c ' confirms that", separator)
	d.warnAt(line, "quotes are removed and backslashes are kept, as in CSV, which is wrong for an export of a database; "+
		d.dialectHint())
	d.warnAt(d.crLine, "the line endings are mixed, and each CR ends a row, although MySQL writes it as data; "+
		d.dialectHint())
	d.warnAt(d.spaceLine, "the space after the separator is dropped, as in the header; "+confirmSpace+
		"; remove it in the header if it is data")
	d.warnAt(d.openQuoteLine, "a quote after a space is read as data, in a column that is not loaded; "+confirmSpace)
	if len(d.candidates) > 0 {
		d.warnAt(d.firstLine, fmt.Sprintf("%q separates the fields, although %q could too; name one with --separator",
			separator, d.candidates[0]))
	}
	if d.enclosedRows == d.rows {
		d.warnAt(d.firstLine, quotesAreData)
	}
	// No flag confirms this: a script that always passes the flag would lose keys after a failed export.
	if r := d.source.rows; r.dialect.hasEscapes() && r.unterminated && !d.source.ended {
		d.warnings.add(r.line, "line %d has no line ending, although the database ends every row with one, so the export "+
			"may be cut off; repeat it, or add the line ending if it is complete", r.line)
	}
}
