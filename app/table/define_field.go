package table

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/internal/tableformat"
)

// keyField looks up a Go field that gives an element of the given type. fault says why it cannot.
func keyField(record reflect.Type, name string, element reflect.Type) (_ tableformat.Field, path []int, fault string) {
	var f storedField
	var members []string
	within := record
	for part := range strings.SplitSeq(name, ".") {
		if strings.Contains(f.member, ".") {
			return tableformat.Field{}, nil, "lies in a member whose name has a dot; use an index with a function"
		}
		if f, fault = lookUpField(within, part); fault != "" {
			return tableformat.Field{}, nil, fault
		}
		within = f.Type
		members = append(members, f.member)
		path = append(path, f.Index...)
	}
	field, fault := describeField(f, element)
	field.Name, field.In = f.member, strings.Join(members[:len(members)-1], ".")
	return field, path, fault
}

// lookUpField returns a field that every value of the type has, and that is stored as a member.
func lookUpField(t reflect.Type, name string) (none storedField, fault string) {
	if !isPlainStruct(t) {
		return none, fmt.Sprintf("lies in a %v, and not in a plain struct; use an index with a function", t)
	}
	f, found := t.FieldByName(name)
	stored := storedFields(t)
	i := slices.IndexFunc(stored, func(s storedField) bool { return slices.Equal(s.Index, f.Index) })
	switch {
	case !found:
		return none, fmt.Sprintf("is no field of %v", t)
	case i < 0:
		return none, "is not stored as a JSON member of its own"
	case stored[i].isBehindPointer:
		return none, "lies in an embedded pointer; embed the struct itself"
	}
	return stored[i], ""
}

// describeField returns the type and the form with which a field gives an element of the given type.
func describeField(f storedField, element reflect.Type) (field tableformat.Field, fault string) {
	member, base := describeType(f.Type, nil)
	wrapper, inner := member.Unwrap()
	if wrapper != tableformat.Pointer && wrapper != tableformat.Slice {
		wrapper, inner = "", member
	}
	given := tableformat.ScalarType(element).InKey()
	options := slices.DeleteFunc(slices.Clone(f.options), func(option string) bool { return !changesEncoding(option) })
	isQuoted := slices.Equal(options, []string{"string"}) && wrapper != tableformat.Slice
	switch n, isArray := inner.ByteLength(); {
	case isQuoted && inner.InKey() == tableformat.Integer:
		field.Form = tableformat.Quoted
	case len(options) > 0:
		inner = ""
	case isArray && n == 16 && given == tableformat.UUID:
		field.Form, inner = inner, tableformat.UUID
	case isArray:
		field.Form, inner = inner, tableformat.Bytes
	case inner == tableformat.Time && element == reflect.TypeFor[time.Time]():
		inner, given = tableformat.Instant, tableformat.Instant
	case inner == tableformat.Custom:
		if zero, isText := zeroText(base); isText {
			field.Form, field.Zero, inner = tableformat.Text, zero, "string"
		}
	}
	field.Type = (tableformat.Type(wrapper) + inner).InKey()
	switch wanted := field.Type.Innermost(); {
	case field.Type == "":
		fault = fmt.Sprintf("has the type %v, or JSON options, that no key can have; use an index with a function", f.Type)
	case field.Form == tableformat.Text && isUnsortedTime(base, field.Zero):
		fault = "is a time whose text does not sort by time; make it a time.Time, or use an index with a function"
	case field.Form == tableformat.Text && element != reflect.TypeFor[string](): // a named string need not be its text
		fault = fmt.Sprintf("is stored as text, so its element must be a string, not %v", element)
	case wanted == tableformat.Time && tableformat.ScalarType(element) != "int64":
		fault = fmt.Sprintf("is a time, so its element must be a time.Time or an int64, not %v", element)
	case wanted != tableformat.Time && wanted != given:
		fault = fmt.Sprintf("has the type %v, but its element has the type %v", f.Type, element)
	}
	return field, fault
}

// zeroText reports whether package json stores a type as a string, and returns that of its zero value. It is "" if the
// type's text method rejects that value, as that of an enumeration may.
func zeroText(t reflect.Type) (zero string, isText bool) {
	if text := tryEncode(reflect.New(t).Interface()); text != nil {
		isText = text[0] == '"' && json.Unmarshal(text, &zero) == nil
		return zero, isText
	}
	return "", encodesText(reflect.PointerTo(t)) && !encodesJSON(reflect.PointerTo(t))
}

// isUnsortedTime reports whether a type is stored as the text of a time, and a later time can have a smaller text. zero
// is the text of its zero value.
func isUnsortedTime(t reflect.Type, zero string) bool {
	if _, err := time.Parse(time.RFC3339, zero); err != nil {
		return false
	}
	var texts []string
	for _, ascending := range []string{"13:00:00+02:00", "12:00:00Z", "12:00:00.5Z"} {
		if v := reflect.New(t).Interface(); json.Unmarshal([]byte(`"2031-05-06T`+ascending+`"`), v) == nil {
			texts = append(texts, string(tryEncode(v)))
		}
	}
	return !slices.IsSorted(texts)
}
