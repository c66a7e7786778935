package tableformat

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"maps"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
)

// maxOmitted is the number of omitted members that a [Rewriter] remembers.
const maxOmitted = 20

// Rewriter converts records into the form that [Description.Validate] accepts. It removes white space, and copies the
// text of all that it does not convert. It is not safe for concurrent use.
type Rewriter struct {
	members []Member
	// exports is set by [Description.Exporter]. id then has the paths of the ID's fields.
	exports bool
	id      []string
	omitted map[string]bool
	// indexed is set by [Description.Importer]. It has the paths of the fields that only indexes have.
	indexed []string

	in  jsontext.Decoder
	out []byte
}

// Exporter returns a rewriter for stored records. It omits the members that the description does not list, and adds the
// fields of the ID that the program's encoder has omitted for being zero.
func (d Description) Exporter() *Rewriter {
	w := &Rewriter{members: d.Members, exports: true, omitted: map[string]bool{}}
	for _, f := range d.Keys[d.Table].Fields {
		w.id = append(w.id, f.Path())
	}
	return w
}

// Importer returns a rewriter for records from other tools. It writes a whole number such as 3.0 as 3 where the
// description has an integer, since the program's decoder rejects the fraction. Like the program, it writes -0 as 0 in
// an indexed field that is no part of the ID.
func (d Description) Importer() *Rewriter {
	w := &Rewriter{members: d.Members}
	for _, definition := range d.Keys {
		for _, f := range definition.Fields {
			if !slices.Contains(d.Keys[d.Table].Fields, f) {
				w.indexed = append(w.indexed, f.Path())
			}
		}
	}
	return w
}

// Omitted returns the sorted paths of the first members that the rewriter has omitted.
func (w *Rewriter) Omitted() []string { return slices.Sorted(maps.Keys(w.omitted)) }

// Rewrite returns a converted copy of a record. It returns any value but a valid object as it is.
func (w *Rewriter) Rewrite(record []byte) []byte {
	if !IsObject(record) {
		return record
	}
	w.in.Reset(bytes.NewReader(record), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	w.out = make([]byte, 0, len(record))
	w.object(&scope{members: w.members})
	return w.out
}

// read returns the next name or value, which is valid until the next read.
func (w *Rewriter) read() jsontext.Value {
	value, _ := w.in.ReadValue() // the record is valid
	return value
}

// copyBracket copies the start or the end of an object or array.
func (w *Rewriter) copyBracket() {
	token, _ := w.in.ReadToken() // the record is valid
	w.out = append(w.out, byte(token.Kind()))
}

// separate appends a comma, unless an object or array has just begun.
func (w *Rewriter) separate() {
	if last := w.out[len(w.out)-1]; last != '{' && last != '[' {
		w.out = append(w.out, ',')
	}
}

// beginMember appends a quoted name.
func (w *Rewriter) beginMember(name []byte) {
	w.separate()
	w.out = append(append(w.out, name...), ':')
}

func (w *Rewriter) object(s *scope) {
	var given []string
	w.copyBracket()
	mayHaveID := w.in.StackDepth() == s.depth() // else it lies in an array or map, or repeats a recursive type
	for w.in.PeekKind() == '"' {
		start, quoted := len(w.out), w.read()
		name, _ := jsontext.AppendUnquote(nil, quoted) // it replaces invalid UTF-8, as the program's decoder does
		w.beginMember(quoted)
		m, isListed := s.find(string(name))
		isNullID := mayHaveID && w.in.PeekKind() == 'n' && hasPath(w.id, s.prefix+m.Name)
		w.value(s, m, m.Type)
		switch {
		case isListed && !isNullID:
			given = append(given, m.Name)
		case isListed:
			w.out = w.out[:start]
		case w.exports:
			w.out = w.out[:start]
			if len(w.omitted) < maxOmitted {
				w.omitted[s.prefix+string(name)] = true
			}
		}
	}
	if mayHaveID {
		w.completeID(s, given)
	}
	w.copyBracket()
}

// depth counts the scope and those that enclose it.
func (s *scope) depth() (n int) {
	for ; s != nil; s = s.outer {
		n++
	}
	return n
}

// value converts a value of the scope's member m, or an element of it with the type t.
func (w *Rewriter) value(s *scope, m Member, t Type) {
	wrapper, inner := t.Unwrap()
	_, isMap := mapKey(wrapper)
	switch kind := w.in.PeekKind(); {
	case wrapper == Pointer:
		w.value(s, m, inner)
	case t == Object && kind == '{':
		w.object(s.enter(m))
	case isMap && kind == '{':
		w.copyBracket()
		for w.in.PeekKind() == '"' {
			w.beginMember(w.read())
			w.value(s, m, inner)
		}
		w.copyBracket()
	case wrapper != "" && kind == '[':
		w.copyBracket()
		for w.in.PeekKind() != ']' {
			w.separate()
			w.value(s, m, inner)
		}
		w.copyBracket()
	case t.isInteger() && kind == '0' && !w.exports:
		w.out = appendInteger(w.out, string(w.read()))
	case t == "float64" && kind == '0' && hasPath(w.indexed, s.prefix+m.Name):
		w.out = appendFloat(w.out, string(w.read()))
	default:
		out := bytes.NewBuffer(w.out)
		_ = json.Compact(out, w.read()) // the record is valid
		w.out = out.Bytes()
	}
}

// appendInteger appends a JSON number, without its fraction and exponent if it is whole. From 2^53 on it keeps them:
// the tool that wrote them has used a float64, and has probably rounded the integer.
func appendInteger(dst []byte, number string) []byte {
	if strings.ContainsAny(number, ".eE") {
		if f, err := strconv.ParseFloat(number, 64); err == nil && math.Abs(f) < 1<<53 {
			if exact, ok := new(big.Rat).SetString(number); ok && exact.IsInt() {
				return exact.Num().Append(dst, 10)
			}
		}
	}
	return append(dst, number...)
}

// appendFloat appends a JSON number, without its sign if it is zero.
func appendFloat(dst []byte, number string) []byte {
	if f, err := strconv.ParseFloat(number, 64); err == nil && f == 0 {
		number = strings.TrimPrefix(number, "-")
	}
	return append(dst, number...)
}

// hasPath reports whether the member at a path is one of the fields, or encloses one.
func hasPath(fields []string, path string) bool {
	return slices.ContainsFunc(fields, func(field string) bool { return IsWithin(field, path) })
}

// IsWithin reports whether a path is that of a member, or of one that the member encloses.
func IsWithin(path, member string) bool {
	n := len(member)
	return len(path) >= n && strings.EqualFold(path[:n], member) && (len(path) == n || path[n] == '.')
}

// completeID appends the zero values of the scope's members that the ID needs, except for the given ones.
func (w *Rewriter) completeID(s *scope, given []string) {
	for _, m := range s.members {
		if slices.Contains(given, m.Name) || !hasPath(w.id, s.prefix+m.Name) {
			continue
		}
		name, _ := json.Marshal(m.Name) // a string cannot fail
		w.beginMember(name)
		if m.Type != Object {
			w.out = append(w.out, m.zero()...)
			continue
		}
		w.out = append(w.out, '{')
		w.completeID(s.enter(m), nil)
		w.out = append(w.out, '}')
	}
}

// zero returns the JSON of the zero value of a member that an ID can have, or else null.
func (m Member) zero() []byte {
	wrapper, _ := m.Type.Unwrap()
	value := m.Type.scalar()
	switch length, isArray := arrayLength(wrapper); {
	case m.Type == Custom:
		value = m.Zero
	case m.Type == Bytes:
		value = ""
	case isArray:
		value = make([]int, min(length, math.MaxUint16)) // no key is longer
	}
	text, _ := json.Marshal(value) // these values cannot fail
	return text
}
