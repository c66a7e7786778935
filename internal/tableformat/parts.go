package tableformat

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"slices"
	"unicode/utf8"
)

// part is a member of a JSON object, or an element of an array, which has no name. It shares the container's memory.
type part struct {
	name  []byte
	value json.RawMessage
}

// partsOf returns the parts of an object or array in their order, repeated names included. It returns none for any
// other value, and for a text that package json rejects.
func partsOf(container []byte) []part {
	s := &splitter{text: container}
	s.parts = s.few[:0]
	// Unmarshal supplies a decoder from its pool, and rejects trailing data.
	if jsonv2.Unmarshal(container, s, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)) != nil {
		return nil
	}
	return s.parts
}

// pairsOf is partsOf for objects only.
func pairsOf(value []byte) []part {
	if jsontext.Value(value).Kind() != jsontext.KindBeginObject {
		return nil
	}
	return partsOf(value)
}

// membersOf is pairsOf, but returns only the last member of each name, in the order of the names.
func membersOf(value []byte) []part {
	members := pairsOf(value)
	slices.Reverse(members)
	slices.SortStableFunc(members, func(a, b part) int { return bytes.Compare(a.name, b.name) })
	return slices.CompactFunc(members, func(a, b part) bool { return bytes.Equal(a.name, b.name) })
}

// elementsOf returns the elements of an array, or the members of an object.
func elementsOf(value []byte) []part {
	if jsontext.Value(value).Kind() == jsontext.KindBeginArray {
		return partsOf(value)
	}
	return membersOf(value)
}

// splitter holds the state of partsOf.
type splitter struct {
	text  []byte
	parts []part
	// few is the memory of the first parts.
	few [8]part
}

// UnmarshalJSONFrom implements [jsonv2.UnmarshalerFrom]. d must read s.text.
func (s *splitter) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	kind := d.PeekKind()
	if _, err := d.ReadToken(); err != nil || d.StackDepth() == 0 { // it is no container
		return err
	}
	for d.PeekKind() != jsontext.KindEndObject && d.PeekKind() != jsontext.KindEndArray {
		var name []byte
		if kind == jsontext.KindBeginObject {
			quoted, err := s.read(d)
			if err != nil {
				return err
			}
			name = unquote(quoted)
		}
		value, err := s.read(d)
		if err != nil {
			return err
		}
		s.parts = append(s.parts, part{name, value})
	}
	_, err := d.ReadToken()
	return err
}

// read returns the next name or value as a slice of s.text. The decoder's own result is valid only until its next call.
func (s *splitter) read(d *jsontext.Decoder) ([]byte, error) {
	value, err := d.ReadValue()
	end := int(d.InputOffset())
	return s.text[end-len(value) : end], err
}

// unquote returns the text of a JSON string. Like package json, it replaces invalid UTF-8 and unpaired surrogates.
func unquote(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') < 0 && utf8.Valid(quoted) {
		return quoted[1 : len(quoted)-1]
	}
	text, _ := jsontext.AppendUnquote(nil, quoted) // the error only reports a replacement
	return text
}
