package table

import (
	"bytes"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/tableformat"
)

// encoder returns the value that stores a record.
type encoder func(record any) ([]byte, error)

// encoded is a record that is ready to be stored.
type encoded struct {
	value []byte
	// keys has the record's keys in each declared index.
	keys [][][]byte
}

// encodeWhole encodes a record that has the given key. It rejects a record that would not be read back. That includes
// one whose keys would differ, since nothing could then find or delete its entries.
func (t *engine) encodeWhole(key []byte, record any) (encoded, error) {
	old := t.updated
	if old != nil && old.before != nil {
		// The kept text can differ from the record in a way that the encodings do not show, as an omitted -0 does.
		if e, err := t.readBack(key, record, t.encodeMerged); err == nil && !old.isRoundedIn(e.value) {
			return e, nil
		}
	}
	e, err := t.readBack(key, record, t.encode)
	if err == nil && old != nil && (old.isRoundedIn(e.value) || old.misreadings().areIn(e.value)) {
		return encoded{}, misreadValue()
	}
	return e, err
}

// readBack is encodeWhole with one encoder.
func (t *engine) readBack(key []byte, record any, encode encoder) (none encoded, _ error) {
	value, err := encode(record)
	if err != nil {
		return none, unencodable(err)
	}
	decoded, err := t.decode(value)
	if err != nil {
		return none, unencodable(err)
	}
	if !t.hasCodec {
		c := comparison{layouts: t.layouts}
		if path, isLost := c.lost(reflect.ValueOf(record), reflect.ValueOf(decoded)); isLost {
			return none, notReadBack(strings.TrimPrefix(path, "."))
		}
		if len(t.negativeZeros(record)) > 0 {
			for _, v := range t.negativeZeros(decoded) { // the record itself shares memory with the caller's
				v.SetFloat(0)
			}
			return t.readBack(key, decoded, encode)
		}
	}
	if err := t.records.checkKeys(record, [][]byte{key}, t.records.keys(decoded)); err != nil {
		return none, err
	}
	keys := make([][][]byte, len(t.indexes))
	for i, ix := range t.indexes {
		keys[i] = ix.keysOf(decoded)
		if err := ix.checkKeys(record, ix.keysOf(record), keys[i]); err != nil {
			return none, err
		}
	}
	return encoded{value, keys}, nil
}

// checkKeys fails unless a record's keys are the same after it was read back, and follow from its JSON.
func (ix index) checkKeys(record any, written, read [][]byte) error {
	if !slices.EqualFunc(written, read, bytes.Equal) {
		return misuse("record", "its key in %s changes when it is encoded and decoded; "+
			"compute the key from what is stored", ix.name)
	}
	if path := ix.definition.NotText(func(i int) reflect.Value { return ix.field(record, i) }); path != "" {
		return misuse("record", "its member %s is part of the key in %s, so it must be stored as a string", path, ix.name)
	}
	return nil
}

// negativeZeros returns the values of a record's indexed fields that are -0, which equals 0 but has another key. It
// skips the fields of the ID, whose sign decides which record is meant.
func (t *engine) negativeZeros(record any) (found []reflect.Value) {
	for _, ix := range t.indexes {
		for i, f := range ix.definition.Fields {
			if f.Type.Innermost() != "float64" || slices.Contains(t.records.definition.Fields, f) {
				continue
			}
			for v := range f.Values(ix.field(record, i)) {
				if v.Float() == 0 && math.Signbit(v.Float()) {
					found = append(found, v)
				}
			}
		}
	}
	return found
}

// checkSameInstant fails if a stored record has a record's key only because the ID cuts a time to milliseconds. It
// ignores a value that cannot be decoded.
func (t *engine) checkSameInstant(key, stored []byte, record any) error {
	for i, f := range t.records.definition.Fields {
		if f.Type != tableformat.Time || stored == nil {
			continue
		}
		if old, err := t.decode(stored); err == nil {
			was, _ := reflect.TypeAssert[time.Time](t.records.field(old, i))
			is, _ := reflect.TypeAssert[time.Time](t.records.field(record, i))
			if !was.Equal(is) {
				return newError(app.ErrKeyExists, key, "%s has a record with another %s in the same millisecond; "+
					"truncate the times, or declare a new table whose element is a time.Time", t.records.name, f.Path())
			}
		}
	}
	return nil
}

// originalOf returns the texts of a record that was decoded from stored, and is about to be changed. It returns nil if
// the table's own encoder loses nothing.
func (t *engine) originalOf(stored []byte, record any) *original {
	if t.hasCodec {
		return nil
	}
	before := tryEncode(record) // the change may be what lets the record be encoded
	if bytes.Equal(before, stored) {
		return nil
	}
	return &original{bytes.TrimSpace(stored), before}
}

// encodeMerged is the encoder of [Table.Update]. It keeps the stored text of what stays the same, which the record's
// type may have read inexactly.
func (t *engine) encodeMerged(record any) ([]byte, error) {
	after, err := t.encode(record)
	if err != nil {
		return nil, err
	}
	m := merger{layouts: t.layouts}
	text := m.merge(t.record, rewrite{t.updated.stored, t.updated.before, after})
	if m.isAmbiguous {
		return nil, misreadValue()
	}
	return text, nil
}
