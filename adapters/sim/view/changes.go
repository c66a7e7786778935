package view

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// A transcript has room for only a part of a long value. The versions of a record usually begin alike, so it shows the
// part in which a version differs from another one.
const (
	// shownRunes is the length of a value that is shown in full, and of the excerpt of a longer one.
	shownRunes = 32
	// shownFields is the number of changed fields that are shown, and fieldRunes is the limit for each.
	shownFields, fieldRunes = 4, 48
	// leadingRunes is the length of the unchanged text before the change in a longer field.
	leadingRunes = 12
)

// describeValue quotes a value. It reduces a long one to the fields that differ from another version, and names those
// that only the other has: `"…\"Rev\":2}" (without "\"Owner\":7")`. A binary value is a single field. other is "" if
// there is no other version.
func describeValue(value, other string) string {
	if other == "" || other == value || utf8.RuneCountInString(value) <= shownRunes {
		return `"` + head(value, shownRunes) + `"`
	}
	if !isText(value) || !isText(other) { // its commas separate no fields
		return `"` + joinSpans(value, []span{changeIn(value, []string{other})}) + `"`
	}
	var changed []span
	var removed []string
	for _, e := range editsOf(value, other) {
		offset := e.offset
		for _, field := range e.fields {
			s := changeIn(field, e.others)
			changed = append(changed, span{offset + s.from, offset + s.to})
			offset += len(field) + len(",")
		}
		removed = append(removed, e.removed()...)
	}
	if len(changed) == 0 { // show where the first field was removed
		changed = append(changed, changeIn(value, []string{other}))
	}
	text := `"` + joinSpans(value, changed[:min(len(changed), shownFields)]) + `"`
	return text + describeOmissions(removed, max(len(changed)-shownFields, 0))
}

// describeOmissions names the first removed fields, and counts the others together with more changes.
func describeOmissions(removed []string, more int) string {
	var notes []string
	for _, field := range removed[:min(len(removed), shownFields)] {
		notes = append(notes, `without "`+head(field, fieldRunes)+`"`)
	}
	switch more += len(removed) - len(notes); {
	case more == 1:
		notes = append(notes, "and 1 more change")
	case more > 1:
		notes = append(notes, fmt.Sprintf("and %d more changes", more))
	case len(notes) == 0:
		return ""
	}
	return " (" + strings.Join(notes, ", ") + ")"
}

// span is a range of a text's bytes.
type span struct{ from, to int }

// changeIn returns all of a short field. Of a long one, it returns the part around its first difference from the other
// field that begins most alike.
func changeIn(field string, others []string) span {
	if utf8.RuneCountInString(field) <= fieldRunes {
		return span{0, len(field)}
	}
	same := 0
	for _, other := range others {
		same = max(same, commonPrefix(field, other))
	}
	from := 0
	if before := utf8.RuneCountInString(field[:same]); before > shownRunes {
		from = prefixLength(field, before-leadingRunes)
	}
	return span{from, from + prefixLength(field[from:], fieldRunes)}
}

// joinSpans returns the spans of a text, with "…" for each gap that is more than a comma.
func joinSpans(text string, spans []span) string {
	var b strings.Builder
	end := 0
	for _, s := range append(spans, span{len(text), len(text)}) {
		if gap := text[end:s.from]; gap == "" || gap == "," {
			b.WriteString(gap)
		} else {
			b.WriteString("…")
		}
		b.WriteString(text[s.from:s.to])
		end = s.to
	}
	return b.String()
}

// head shortens a text to its first n runes.
func head(text string, n int) string {
	return joinSpans(text, []span{{0, prefixLength(text, n)}})
}

// commonPrefix returns the number of bytes with which both texts begin.
func commonPrefix(a, b string) int {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return n
}

// prefixLength returns the number of bytes in the longest prefix that has at most n runes, and splits no escape.
func prefixLength(text string, n int) int {
	rest := text
	for rest != "" {
		_, _, tail, err := strconv.UnquoteChar(rest, '"')
		if err != nil {
			tail = rest[1:]
		}
		n -= utf8.RuneCountInString(rest[:len(rest)-len(tail)])
		if n < 0 {
			break
		}
		rest = tail
	}
	return len(text) - len(rest)
}
