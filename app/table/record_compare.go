package table

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"iter"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// comparison compares a record with the result of decoding its JSON.
type comparison struct {
	layouts *layouts
	// isInAny is set within an interface. Its reader gets maps and strings, so a type there needs no decoder.
	isInAny bool
	// inexact has the integers of that interface's JSON that no float64 equals. Only a float may have given them.
	inexact map[string]bool
}

// lost reports whether the record read, which was decoded from the JSON of written, lacks something that written has.
// path names that field, and is "" for the record itself.
//
// The comparison follows only what package json has encoded or decoded, so it ends even if the record has a cycle.
func (c comparison) lost(written, read reflect.Value) (path string, isLost bool) {
	switch t := written.Type(); {
	case len(c.inexact) > 0 && c.inexact[digitsOf(written)]:
		return "", true
	case t == reflect.TypeFor[time.Time]() && written.CanInterface():
		a, _ := reflect.TypeAssert[time.Time](written)
		b, _ := reflect.TypeAssert[time.Time](read)
		return "", !a.Equal(b)
	case t.Kind() == reflect.Struct:
		return c.lostInStruct(written, read)
	case t.PkgPath() != "" && c.trusts(c.layouts.of(t), written):
		return "", false
	}
	switch written.Kind() {
	case reflect.Pointer:
		if written.IsNil() || read.IsNil() {
			return "", !mayBecomeNil(written)
		}
		return c.lost(written.Elem(), read.Elem())
	case reflect.Interface:
		return c.lostInAny(written.Elem(), read.Elem())
	case reflect.Slice, reflect.Array:
		return c.lostInList(written, read)
	case reflect.Map:
		return c.lostInMap(written, read)
	case reflect.Func: // package json accepts only one that it omits
		return "", !written.IsNil()
	}
	return "", !written.Equal(read)
}

// trusts reports whether a value's own methods both encode and decode it.
func (c comparison) trusts(l *layout, v reflect.Value) bool {
	return l.usesEncoder(v) && (l.hasDecoder || c.isInAny)
}

// mayBecomeNil reports whether a value is stored as null, or can be omitted.
func mayBecomeNil(v reflect.Value) bool { return isEmpty(v) || string(encodingOf(v)) == "null" }

// encodingOf returns the JSON of a part of a record, or nil if it cannot be encoded alone.
func encodingOf(v reflect.Value) []byte {
	if v.CanAddr() {
		v = v.Addr()
	}
	if !v.CanInterface() {
		return nil
	}
	return tryEncode(v.Interface())
}

func haveSameEncoding(a, b reflect.Value) bool { return bytes.Equal(encodingOf(a), encodingOf(b)) }

func (c comparison) lostInStruct(written, read reflect.Value) (path string, isLost bool) {
	l := c.layouts.of(written.Type())
	if c.trusts(l, written) {
		if !l.borrowsMethods {
			return "", false
		}
		path, isLost = c.lostInFields(l, true, written, read)
		// A promoted encoder gives the JSON of the embedded field, and a promoted decoder drops what another encoder adds.
		return path, isLost && (encodesAsEmbedded(written) || !haveSameEncoding(written, read))
	}
	if path, isLost = c.lostInFields(l, false, written, read); isLost {
		return path, true
	}
	if l.isOpaque {
		return "", !written.IsZero()
	}
	// An encoder can store unexported fields, which only a decoder could set.
	return "", l.hasUnexported && l.usesEncoder(written) && !haveSameEncoding(written, read)
}

// encodesAsEmbedded reports whether the JSON of a struct may be that of a field that it embeds.
func encodesAsEmbedded(v reflect.Value) bool {
	text := encodingOf(v)
	for f, field := range v.Fields() {
		if !lendsMethods(f) {
			continue
		}
		if own := encodingOf(field); own == nil || bytes.Equal(own, text) {
			return true
		}
	}
	return false
}

// lostInFields compares the fields that package json has stored. Any other field is lost if it comes back empty.
func (c comparison) lostInFields(l *layout, usesMethods bool, written, read reflect.Value) (path string, isLost bool) {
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
			path, isLost = c.lost(a, b)
		} else {
			isLost = !isEmpty(a) && isEmpty(b)
		}
		if isLost {
			return f.path + path, true
		}
	}
	return "", false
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
func (c comparison) lostInAny(written, read reflect.Value) (path string, isLost bool) {
	switch {
	case !written.IsValid():
		return "", false
	case read.IsValid() && read.Type() == written.Type():
		return c.lost(written, read)
	}
	text, err := json.Marshal(written.Interface())
	if err != nil || !read.IsValid() && !mayBecomeNil(written) {
		return "", true
	}
	c.isInAny = true
	c.inexact = nil
	for digits := range longIntegers(text) {
		f, _ := strconv.ParseFloat(digits, 64)
		switch digits {
		case strconv.FormatFloat(f, 'f', 0, 64):
		case strconv.FormatFloat(f, 'f', -1, 64): // the shortest text of a float
			if c.inexact == nil {
				c.inexact = map[string]bool{}
			}
			c.inexact[digits] = true
		default:
			return "", true
		}
	}
	return c.lostAlone(written, text)
}

// lostAlone compares a value with the result of decoding its JSON into its own type.
func (c comparison) lostAlone(written reflect.Value, text []byte) (path string, isLost bool) {
	read := reflect.New(written.Type())
	if json.Unmarshal(text, read.Interface()) != nil {
		return c.lost(written, written) // a type may only encode itself, but must still not hide its data
	}
	return c.lost(written, read.Elem())
}

// digitsOf returns the decimal text of a Go integer, or "" for any other value.
func digitsOf(v reflect.Value) string {
	switch {
	case v.CanInt():
		return strconv.FormatInt(v.Int(), 10)
	case v.CanUint():
		return strconv.FormatUint(v.Uint(), 10)
	case v.Type() == reflect.TypeFor[big.Int](), v.Type() == reflect.TypeFor[json.Number]():
		return string(encodingOf(v))
	}
	return ""
}

// exactDigits is the length up to which a float64 holds every integer.
const exactDigits = 15

// longIntegers returns those integers of valid JSON that a float64 may round.
func longIntegers(text []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		if len(text) <= exactDigits {
			return
		}
		for number := range numbersIn(text) {
			if len(number) > exactDigits && isInteger(number) && !yield(number) {
				return
			}
		}
	}
}

func isInteger(number string) bool { return !strings.ContainsAny(number, ".eE") }

// numbersIn returns the numbers of valid JSON.
func numbersIn(text []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		for d := newTextDecoder(text); ; {
			token, err := d.ReadToken()
			if err != nil || token.Kind() == jsontext.KindNumber && !yield(token.String()) {
				return
			}
		}
	}
}

// newTextDecoder returns a decoder that accepts all that package json accepts.
func newTextDecoder(text []byte) *jsontext.Decoder {
	return jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

func (c comparison) lostInList(written, read reflect.Value) (path string, isLost bool) {
	if written.Kind() == reflect.Slice && written.Type().Elem() == reflect.TypeFor[byte]() {
		return "", !bytes.Equal(written.Bytes(), read.Bytes())
	}
	isLost = written.Len() != read.Len()
	for i := 0; i < written.Len() && !isLost; i++ {
		path, isLost = c.lost(written.Index(i), read.Index(i))
	}
	return path, isLost
}

// lostInMap compares the values of equal keys. A key with methods, such as a time, need not be equal under ==.
func (c comparison) lostInMap(written, read reflect.Value) (path string, isLost bool) {
	isLost = written.Len() != read.Len()
	key := c.layouts.of(withoutPointer(written.Type().Key()))
	for entries := written.MapRange(); !isLost && entries.Next(); {
		switch value := read.MapIndex(entries.Key()); {
		case value.IsValid():
			path, isLost = c.lost(entries.Value(), value)
		case key.hasEncoder && (key.hasDecoder || c.isInAny):
			text, _ := json.Marshal(entries.Value().Interface()) // it was encoded as part of the record
			path, isLost = c.lostAlone(entries.Value(), text)
		default:
			isLost = true
		}
	}
	return path, isLost
}
