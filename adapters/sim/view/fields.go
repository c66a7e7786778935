package view

import (
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// maxEditFields limits the search for the end of an edit. A longer edit is split.
const maxEditFields = 16

// edit is a run of a value's fields that stands in the place of other fields in another version.
type edit struct {
	// offset is the position of the first field in the value, in bytes.
	offset         int
	fields, others []string
}

// isText reports whether a value with the escapes of [Printable] is UTF-8 without control characters, apart from tabs
// and line breaks.
func isText(escaped string) bool {
	value, err := strconv.Unquote(`"` + escaped + `"`)
	isBinary := func(r rune) bool { return unicode.IsControl(r) && !strings.ContainsRune("\t\n\r", r) }
	return err == nil && utf8.ValidString(value) && !strings.ContainsFunc(value, isBinary)
}

// editsOf compares two texts field by field, in order. Commas separate the fields, as in JSON, so a text in another
// format may be one field.
func editsOf(value, other string) []edit {
	fields, others := strings.Split(value, ","), strings.Split(other, ",")
	for len(fields) > 0 && len(others) > 0 && fields[len(fields)-1] == others[len(others)-1] {
		fields, others = fields[:len(fields)-1], others[:len(others)-1]
	}
	var edits []edit
	for offset := 0; len(fields)+len(others) > 0; {
		n, m := 1, 1
		if !bothHave(fields, others, 0, 0) {
			n, m = editLengths(fields, others)
			edits = append(edits, edit{offset, fields[:n], others[:m]})
		}
		for _, field := range fields[:n] {
			offset += len(field) + len(",")
		}
		fields, others = fields[n:], others[m:]
	}
	return edits
}

// bothHave reports whether a[i] and b[j] exist and are equal.
func bothHave(a, b []string, i, j int) bool { return i < len(a) && j < len(b) && a[i] == b[j] }

// editLengths returns how many fields of each list precede the nearest that both have. It prefers equal numbers.
func editLengths(a, b []string) (n, m int) {
	for far := 1; far <= maxEditFields; far++ {
		if far == len(a) && far == len(b) {
			break
		}
		for near := far; near >= 0; near-- {
			if bothHave(a, b, far, near) {
				return far, near
			}
			if bothHave(a, b, near, far) {
				return near, far
			}
		}
	}
	return min(len(a), maxEditFields), min(len(b), maxEditFields)
}

// removed returns the other version's fields that have no counterpart: one with the same name, or for a field without a
// name, one at the same position.
func (e edit) removed() []string {
	var removed []string
	for i, other := range e.others {
		name := nameOf(other)
		hasName := func(field string) bool { return nameOf(field) == name }
		if name == "" && i >= len(e.fields) || name != "" && !slices.ContainsFunc(e.fields, hasName) {
			removed = append(removed, other)
		}
	}
	return removed
}

// nameOf returns the name of a field such as `{\"State\":1`, or "".
func nameOf(field string) string {
	name, _, found := strings.Cut(field, ":")
	name = strings.Trim(strings.ReplaceAll(name, `\"`, ""), "{[ ")
	if !found || strings.Contains(name, `\`) || !strings.ContainsFunc(name, unicode.IsLetter) {
		return ""
	}
	return name
}
