package table

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// lost reports whether the record read, which was decoded from the JSON of written, lacks something that written has.
// path names that field, and is "" for the record itself.
//
// The comparison follows only what package json has encoded, so it ends even if the record has a cycle.
func (ls *layouts) lost(written, read reflect.Value) (path string, isLost bool) {
	switch t := written.Type(); {
	case t == reflect.TypeFor[time.Time]() && written.CanInterface():
		a, _ := reflect.TypeAssert[time.Time](written)
		b, _ := reflect.TypeAssert[time.Time](read)
		return "", !a.Equal(b)
	case t.Kind() == reflect.Struct || t.PkgPath() != "":
		l := ls.of(t)
		usesMethods := l.hasMethods && (written.CanAddr() || !l.needsAddress)
		if usesMethods && !l.borrowsMethods {
			return "", false
		}
		if t.Kind() == reflect.Struct {
			return ls.lostInStruct(l, usesMethods, written, read)
		}
	}
	switch written.Kind() {
	case reflect.Pointer:
		if written.IsNil() || read.IsNil() { // only a nil value, or a method of the type, gives null or no member
			return "", false
		}
		return ls.lost(written.Elem(), read.Elem())
	case reflect.Interface:
		return ls.lostInAny(written.Elem(), read.Elem())
	case reflect.Slice, reflect.Array:
		return ls.lostInList(written, read)
	case reflect.Map:
		return ls.lostInMap(written, read)
	case reflect.Func: // package json accepts only one that it omits
		return "", !written.IsNil()
	}
	return "", !written.Equal(read)
}

// lostInStruct compares the fields that package json has stored. Any other field is lost if it comes back empty.
func (ls *layouts) lostInStruct(l *layout, usesMethods bool, written, read reflect.Value) (path string, isLost bool) {
	for _, f := range l.wanted {
		a, err := written.FieldByIndexErr(f.index)
		if err != nil { // an embedded pointer is nil
			continue
		}
		b, err := read.FieldByIndexErr(f.index)
		if err != nil {
			b = reflect.Zero(a.Type())
		}
		if f.isStored && !usesMethods {
			path, isLost = ls.lost(a, b)
		} else {
			isLost = !isEmpty(a) && isEmpty(b)
		}
		if isLost {
			return f.path + path, true
		}
	}
	return "", l.isOpaque && !usesMethods && !written.IsZero()
}

// isEmpty reports whether a value is zero, by its own method if it has one, or has no elements.
func isEmpty(v reflect.Value) bool {
	switch {
	case v.IsZero():
		return true
	case v.Kind() == reflect.Slice, v.Kind() == reflect.Map:
		return v.Len() == 0
	case !v.CanInterface():
		return false
	}
	own, ok := reflect.TypeAssert[interface{ IsZero() bool }](v)
	return ok && own.IsZero()
}

// lostInAny compares the values within an interface. The decoder turns an int into a float64 and a struct into a map,
// which is no loss if no integer is rounded, and if the written type gets its value back from the JSON.
func (ls *layouts) lostInAny(written, read reflect.Value) (path string, isLost bool) {
	switch {
	case !written.IsValid():
		return "", false
	case read.IsValid() && read.Type() == written.Type():
		return ls.lost(written, read)
	}
	text, err := json.Marshal(written.Interface())
	if err != nil || hasRoundedInteger(text) {
		return "", true
	}
	return ls.lostAlone(written, text)
}

// lostAlone compares a value with the result of decoding its JSON into its own type.
func (ls *layouts) lostAlone(written reflect.Value, text []byte) (path string, isLost bool) {
	read := reflect.New(written.Type())
	if json.Unmarshal(text, read.Interface()) != nil {
		return ls.lost(written, written) // a type may only encode itself, but must still not hide its data
	}
	return ls.lost(written, read.Elem())
}

// hasRoundedInteger reports whether valid JSON has an integer that a float64 does not give back.
func hasRoundedInteger(text []byte) bool {
	const exactDigits = 15
	if len(text) <= exactDigits {
		return false
	}
	for d := newTextDecoder(text); ; {
		token, err := d.ReadToken()
		if err != nil {
			return false
		}
		if token.Kind() != jsontext.KindNumber {
			continue
		}
		if digits := token.String(); len(digits) > exactDigits && !strings.ContainsAny(digits, ".eE") {
			if f, _ := strconv.ParseFloat(digits, 64); strconv.FormatFloat(f, 'f', -1, 64) != digits {
				return true
			}
		}
	}
}

// newTextDecoder returns a decoder that accepts all that package json accepts.
func newTextDecoder(text []byte) *jsontext.Decoder {
	return jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

func (ls *layouts) lostInList(written, read reflect.Value) (path string, isLost bool) {
	if written.Len() != read.Len() || written.Type().Elem().Kind() == reflect.Uint8 {
		return "", written.Len() != read.Len()
	}
	for i := 0; i < written.Len() && !isLost; i++ {
		path, isLost = ls.lost(written.Index(i), read.Index(i))
	}
	return path, isLost
}

// lostInMap compares the values of equal keys. A key with methods, such as a time, need not be equal under ==.
func (ls *layouts) lostInMap(written, read reflect.Value) (path string, isLost bool) {
	isLost = written.Len() != read.Len()
	for entries := written.MapRange(); !isLost && entries.Next(); {
		switch value := read.MapIndex(entries.Key()); {
		case value.IsValid():
			path, isLost = ls.lost(entries.Value(), value)
		case ls.of(withoutPointer(written.Type().Key())).hasMethods:
			text, _ := json.Marshal(entries.Value().Interface()) // it was encoded as part of the record
			path, isLost = ls.lostAlone(entries.Value(), text)
		default:
			isLost = true
		}
	}
	return path, isLost
}
