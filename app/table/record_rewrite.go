package table

import (
	"bytes"
	"encoding/json/jsontext"
	"reflect"
	"slices"
	"strings"
)

// rewrite holds three texts of one JSON value during [Table.Update]. Each is nil if the value is an absent member.
type rewrite struct {
	// stored is the text in the table. before and after are the program's own encodings around the caller's function.
	stored, before, after []byte
}

func (r rewrite) isUnchanged() bool { return bytes.Equal(r.before, r.after) }

// are reports whether all three texts begin with the bracket. An omitted member counts as an empty object.
func (r rewrite) are(bracket byte) bool {
	if r.before == nil && r.after == nil {
		return bracket == '{' && r.stored[0] == bracket
	}
	return bytes.HasPrefix(r.before, []byte{bracket}) && bytes.HasPrefix(r.after, []byte{bracket}) &&
		r.stored[0] == bracket
}

// merger combines the texts of a record.
type merger struct {
	layouts *layouts
	// isAmbiguous is set if the result may have a misread value in place of the stored one.
	isAmbiguous bool
}

// replace returns the new text of a value whose stored parts cannot be kept.
func (m *merger) replace(r rewrite) []byte {
	m.isAmbiguous = m.isAmbiguous || original{r.stored, r.before}.misreadings().areIn(r.after)
	return r.after
}

// merge returns the new text of a value of the type t, or nil to omit the member. It is r.after, but with the stored
// text of each part that is unchanged. It omits the members that a struct lacks, as Put does. The text of a type with
// methods is kept or replaced as a whole, since its parts can depend on each other.
func (m *merger) merge(t reflect.Type, r rewrite) []byte {
	for t.Kind() == reflect.Pointer && t.Name() == "" { // a named pointer type can point to itself
		t = t.Elem()
	}
	switch kind := t.Kind(); {
	case bytes.Equal(r.stored, r.before):
		return r.after
	case r.stored == nil, m.layouts.of(t).hasEncoder, m.layouts.of(t).hasDecoder:
	case kind == reflect.Struct && r.are('{'):
		return m.mergeStruct(m.layouts.of(t).stored, r)
	case kind == reflect.Map && r.are('{'):
		return m.mergeMap(t.Elem(), r)
	case kind == reflect.Interface && r.are('{'):
		return m.mergeMap(t, r)
	case kind == reflect.Array && r.are('['):
		return m.mergeArray(t.Elem(), r)
	case kind == reflect.Slice && r.are('['):
		return m.mergeSlice(t.Elem(), r)
	case kind == reflect.Interface && r.are('['):
		return m.mergeSlice(t, r)
	}
	if r.isUnchanged() {
		return r.stored
	}
	return r.after
}

// mergeStruct keeps the order of the stored members, and appends the new ones.
func (m *merger) mergeStruct(fields []storedField, r rewrite) []byte {
	stored, before, after := textsOf(r.stored), byName(textsOf(r.before)), textsOf(r.after)
	current := byName(after)
	var members [][]byte
	isDone := map[string]bool{}
	for _, member := range stored {
		i := fieldOf(fields, member.name)
		if i < 0 {
			continue
		}
		name := fields[i].member
		if isDone[name] { // the decoder has combined several members
			return m.replace(r)
		}
		isDone[name] = true
		if text := m.merge(fields[i].Type, rewrite{member.value, before[name], current[name]}); text != nil {
			members = append(members, member.with(text))
		}
	}
	for _, member := range after {
		if !isDone[member.name] && (fieldOf(fields, member.name) < 0 || !bytes.Equal(before[member.name], member.value)) {
			members = append(members, member.with(member.value))
		}
	}
	return enclose("{", members, "}")
}

// fieldOf returns the index of the field into which the decoder stores a member, or -1.
func fieldOf(fields []storedField, name string) int {
	if i := slices.IndexFunc(fields, func(f storedField) bool { return f.member == name }); i >= 0 {
		return i
	}
	return slices.IndexFunc(fields, func(f storedField) bool { return strings.EqualFold(f.member, name) })
}

func (m *merger) mergeMap(element reflect.Type, r rewrite) []byte {
	stored, before := byName(textsOf(r.stored)), byName(textsOf(r.before))
	var members [][]byte
	for _, member := range textsOf(r.after) {
		text := member.value
		if stored[member.name] != nil && before[member.name] != nil { // the encoder may spell a key differently
			text = m.merge(element, rewrite{stored[member.name], before[member.name], member.value})
		}
		members = append(members, member.with(text))
	}
	return enclose("{", members, "}")
}

// mergeArray keeps the stored elements beyond the length of a Go array, and adds no elements that are unchanged.
func (m *merger) mergeArray(element reflect.Type, r rewrite) []byte {
	stored, before, after := textsOf(r.stored), textsOf(r.before), textsOf(r.after)
	var elements [][]byte
	for i := range max(len(stored), len(after)) {
		switch {
		case i >= len(after):
			elements = append(elements, stored[i].value)
		case i < len(stored):
			elements = append(elements, m.merge(element, rewrite{stored[i].value, before[i].value, after[i].value}))
		case !r.isUnchanged():
			elements = append(elements, after[i].value)
		}
	}
	return enclose("[", elements, "]")
}

// mergeSlice finds each unchanged element even if it has moved. A changed element keeps parts of its stored text only
// if no element has moved, since it could otherwise get those of another element.
func (m *merger) mergeSlice(element reflect.Type, r rewrite) []byte {
	stored, before, after := textsOf(r.stored), textsOf(r.before), textsOf(r.after)
	if len(stored) != len(before) { // the decoder has combined several members
		return m.replace(r)
	}
	stays := func(i int) bool { return len(before) == len(after) && bytes.Equal(before[i].value, after[i].value) }
	unused := map[string][]int{}
	for i, e := range before {
		if !stays(i) {
			unused[string(e.value)] = append(unused[string(e.value)], i)
		}
	}
	hasMoves := len(before) != len(after)
	for i, e := range after {
		hasMoves = hasMoves || !stays(i) && unused[string(e.value)] != nil
	}
	elements := make([][]byte, len(after))
	s := succession{stored: stored, before: before, after: after, isKept: make([]bool, len(before)), hasMoves: hasMoves}
	for i, e := range after {
		from := i
		if origins := unused[string(e.value)]; hasMoves && !stays(i) {
			if len(origins) == 0 {
				elements[i] = e.value
				s.added = append(s.added, e.value)
				continue
			}
			from = origins[0]
			unused[string(e.value)] = origins[1:]
		}
		s.isKept[from] = bytes.Equal(before[from].value, e.value)
		elements[i] = m.merge(element, rewrite{stored[from].value, before[from].value, e.value})
	}
	m.isAmbiguous = m.isAmbiguous || s.isAmbiguous()
	return enclose("[", elements, "]")
}

// valueText is a member of a JSON object, or an element of an array, which has no name.
type valueText struct {
	name              string
	quotedName, value []byte
}

// with returns the text of the member with another value.
func (m valueText) with(value []byte) []byte { return slices.Concat(m.quotedName, []byte(":"), value) }

// textsOf splits a valid object or array. The results share its memory.
func textsOf(container []byte) (texts []valueText) {
	d := newTextDecoder(container)
	next := func() []byte {
		value, _ := d.ReadValue() // it fails at the closing bracket
		end := int(d.InputOffset())
		return container[end-len(value) : end]
	}
	bracket, _ := d.ReadToken()
	for isObject := bracket.Kind() == jsontext.KindBeginObject; ; {
		var m valueText
		if isObject {
			m.quotedName = next()
			name, _ := jsontext.AppendUnquote(nil, m.quotedName) // like the decoder, it replaces invalid UTF-8
			m.name = string(name)
		}
		if m.value = next(); len(m.value) == 0 {
			return texts
		}
		texts = append(texts, m)
	}
}

// byName returns the last value of each name.
func byName(members []valueText) map[string][]byte {
	values := make(map[string][]byte, len(members))
	for _, m := range members {
		values[m.name] = m.value
	}
	return values
}

func enclose(opening string, parts [][]byte, closing string) []byte {
	return slices.Concat([]byte(opening), bytes.Join(parts, []byte(",")), []byte(closing))
}
