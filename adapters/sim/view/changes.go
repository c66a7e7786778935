package view

import (
	"slices"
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

// versions links the values that each key has had in a run. The zero value is ready to use.
type versions struct {
	// latest maps each key to the newest of its values.
	latest map[string]Pair
	// neighbours maps each value to the one before it, and the first value of a key to the second.
	neighbours map[Pair]Pair
}

// add notes the values that are new.
func (v *versions) add(pairs []Pair) {
	if v.latest == nil {
		v.latest = map[string]Pair{}
		v.neighbours = map[Pair]Pair{}
	}
	for _, p := range pairs {
		if _, known := v.neighbours[p]; known || p.Absent {
			continue
		}
		before, found := v.latest[p.Key]
		v.latest[p.Key] = p
		v.neighbours[p] = before
		if found && v.neighbours[before] == (Pair{}) {
			v.neighbours[before] = p
		}
	}
}

// neighbour returns the version with which to compare p, or the zero pair.
func (v *versions) neighbour(p Pair) Pair { return v.neighbours[p] }

// shorten reduces a long value to the fields that another version lacks, such as `…\"State\":\"open\"}`. Commas
// separate the fields, as in JSON, so a value in another format may be one field. other is "" if there is none.
func shorten(value, other string) string {
	if other == "" || other == value || utf8.RuneCountInString(value) <= shownRunes {
		return head(value, shownRunes)
	}
	otherFields := strings.Split(other, ",")
	var shown []span
	offset := 0
	for field := range strings.SplitSeq(value, ",") {
		if len(shown) < shownFields && !slices.Contains(otherFields, field) {
			s := changeIn(field, otherFields)
			shown = append(shown, span{offset + s.from, offset + s.to})
		}
		offset += len(field) + len(",")
	}
	if len(shown) == 0 { // fields were only added to the other version, or moved
		shown = append(shown, changeIn(value, []string{other}))
	}
	return joinSpans(value, shown)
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
