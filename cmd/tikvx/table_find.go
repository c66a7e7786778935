package main

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/cmd/tikvx/internal/syntax"
	"github.com/tikvx/tikvx/internal/tableformat"
	"github.com/tikvx/tikvx/internal/tuplecodec"
)

// A table is looked for in the spaces of up to this many elements and bytes.
const maxSpaceElements, maxSpaceBytes = 32, 4096

// allSpaces returns the range of the keys that begin with a string, as all keys of tables do.
func allSpaces() tikvx.KeyRange { return tikvx.KeyRange{Start: []byte{2}, End: []byte{3}} }

// spaceRange returns the range of the space that has the given own key.
func spaceRange(key []byte) tikvx.KeyRange {
	return tikvx.KeyRange{Start: key, End: append(slices.Clip(key), tuplecodec.Top...)}
}

// spacesOf returns the own keys of the spaces that contain a key, the widest first.
func spacesOf(key []byte) (spaces [][]byte) {
	if !allSpaces().Contains(key) {
		return nil
	}
	key = key[:min(len(key), maxSpaceBytes+1)]
	for _, rest, ok := tuplecodec.Cut(key); ok && len(spaces) < maxSpaceElements; _, rest, ok = tuplecodec.Cut(rest) {
		if n := len(key) - len(rest); n <= maxSpaceBytes {
			spaces = append(spaces, key[:n:n])
		}
	}
	return spaces
}

// keyOfSpace returns the own key of the space that a catalog or a description names, or nil.
func keyOfSpace(name string) []byte {
	if key, err := syntax.ParseTuple([]byte(name)); err == nil && allSpaces().Contains(key) {
		return key
	}
	return nil
}

// storedTable is a table whose catalog has been found.
type storedTable struct {
	// records is the own key of the records' space.
	records []byte
	catalog tableformat.Catalog
	// parent is the key of the description, and description its value. Both are nil if the table has none.
	parent, description []byte
}

// name returns the table's parent space, or else the space of its records.
func (s *storedTable) name() string {
	if s.parent != nil {
		return spaceName(s.parent)
	}
	return spaceName(s.records)
}

// indexes returns the sorted names of the listed indexes.
func (s *storedTable) indexes() []string { return slices.Sorted(maps.Keys(s.catalog.Indexes)) }

// ranges returns the ranges of the table's keys, that of the records first.
func (s *storedTable) ranges() []tikvx.KeyRange {
	ranges := []tikvx.KeyRange{spaceRange(s.records)}
	for name := range s.catalog.Indexes {
		if key := keyOfSpace(name); key != nil {
			ranges = append(ranges, spaceRange(key))
		}
	}
	if s.parent != nil {
		ranges = append(ranges, tikvx.SingleKey(s.parent))
	}
	return ranges
}

// tableFinder finds the tables to which keys can belong. A catalog is stored at a space of each of its records, and a
// description at a space of each key of its table. The value of an index entry is the key of a record.
type tableFinder struct {
	reader tikvx.Reader
	// values has the keys that have been read, but only the values that are descriptions.
	values map[string][]byte
	tables []*storedTable
}

func newTableFinder(r tikvx.Reader) *tableFinder {
	return &tableFinder{reader: r, values: map[string][]byte{}}
}

// search adds the tables of keys to f.tables. It takes no round trip unless a key is a tuple, and usually one.
func (f *tableFinder) search(ctx context.Context, keys ...[]byte) error {
	for followsEntries := true; len(keys) > 0; followsEntries = false {
		pairs, err := f.readSpaces(ctx, keys)
		if err != nil {
			return err
		}
		keys = nil
		for _, kv := range pairs {
			if c, isCatalog := tableformat.ParseCatalog(kv.Value); isCatalog {
				f.tables = append(f.tables, &storedTable{records: kv.Key, catalog: c})
			} else if records := keyOfSpace(tableformat.DescribedTable(kv.Value)); records != nil {
				f.values[string(kv.Key)], keys = kv.Value, append(keys, records)
			} else if followsEntries {
				keys = append(keys, kv.Value)
			}
		}
	}
	for _, s := range f.tables {
		for _, space := range spacesOf(s.records) {
			if value := f.values[string(space)]; tableformat.DescribedTable(value) == spaceName(s.records) {
				s.parent, s.description = space, value
			}
		}
	}
	return nil
}

// readSpaces reads the own keys of the spaces that contain keys, unless it has read them before.
func (f *tableFinder) readSpaces(ctx context.Context, keys [][]byte) (tikvx.Pairs, error) {
	var unread [][]byte
	for _, key := range keys {
		for _, space := range spacesOf(key) {
			if _, isRead := f.values[string(space)]; !isRead {
				f.values[string(space)], unread = nil, append(unread, bytes.Clone(space))
			}
		}
	}
	if len(unread) == 0 {
		return nil, nil
	}
	return f.reader.BatchGet(ctx, unread)
}
