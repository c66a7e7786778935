package tableguard

import (
	"bytes"
	"context"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/internal/tableformat"
	"github.com/tikvx/tikvx/internal/tuplecodec"
	"github.com/tikvx/tikvx/internal/tupletext"
	"github.com/tikvx/tikvx/ports"
)

// A table is looked for in the spaces of up to this many elements and bytes.
const maxSpaceElements, maxSpaceBytes = 32, 4096

// AllSpaces returns the range of the keys that begin with a string, as all keys of tables do.
func AllSpaces() ports.KeyRange { return ports.KeyRange{Start: []byte{2}, End: []byte{3}} }

// SpaceRange returns the range of the space that has the given own key.
func SpaceRange(key []byte) ports.KeyRange {
	return ports.KeyRange{Start: key, End: append(slices.Clip(key), tuplecodec.Top...)}
}

// SpacesOf returns the own keys of the spaces that contain a key, the widest first.
func SpacesOf(key []byte) (spaces [][]byte) {
	if !AllSpaces().Contains(key) {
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

// KeyOfSpace returns the own key of the space that a catalog or a description names, or nil.
func KeyOfSpace(name string) []byte {
	if key, err := tupletext.Parse([]byte(name)); err == nil && AllSpaces().Contains(key) {
		return key
	}
	return nil
}

// Table is a table whose catalog has been found.
type Table struct {
	// Records is the own key of the records' space.
	Records []byte
	Catalog tableformat.Catalog
	// Parent is the key of the description, and Description its value. Both are nil if the table has none.
	Parent, Description []byte
	// Spaces has the ranges of the records and of the listed indexes, that of the records first.
	Spaces []ports.KeyRange
}

// TableAt returns the table whose catalog a pair is, or nil. It does not keep its arguments.
func TableAt(key, value []byte) *Table {
	if !AllSpaces().Contains(key) || !bytes.Contains(value[:min(len(value), 32)], []byte(`"indexes"`)) {
		return nil // a load passes each of its pairs, so most must not be parsed
	}
	catalog, isCatalog := tableformat.ParseCatalog(value)
	if !isCatalog {
		return nil
	}
	t := &Table{Records: bytes.Clone(key), Catalog: catalog}
	t.Spaces = []ports.KeyRange{SpaceRange(t.Records)}
	for _, name := range t.Indexes() {
		if index := KeyOfSpace(name); index != nil {
			t.Spaces = append(t.Spaces, SpaceRange(index))
		}
	}
	return t
}

// Key returns the own key of the table's parent space if it has a description, and otherwise that of its records.
func (t *Table) Key() []byte {
	if t.Parent != nil {
		return t.Parent
	}
	return t.Records
}

// Indexes returns the sorted names of the listed indexes.
func (t *Table) Indexes() []string { return slices.Sorted(maps.Keys(t.Catalog.Indexes)) }

// Finder finds the tables to which keys can belong. A catalog is stored at a space of each of its records, and a
// description at a space of each key of its table. The value of an index entry is the key of a record.
type Finder struct {
	Tables []*Table
	get    Getter
	// values has the keys that have been read, but only the values that are descriptions.
	values map[string][]byte
}

// NewFinder returns a finder that reads with get.
func NewFinder(get Getter) *Finder { return &Finder{get: get, values: map[string][]byte{}} }

// Search adds the tables of keys to f.Tables. It takes no round trip unless a key is a tuple, and usually one.
func (f *Finder) Search(ctx context.Context, keys ...[]byte) error {
	for followsEntries := true; len(keys) > 0; followsEntries = false {
		pairs, err := f.readSpaces(ctx, keys)
		if err != nil {
			return err
		}
		keys = nil
		for _, kv := range pairs {
			if t := TableAt(kv.Key, kv.Value); t != nil {
				f.Tables = append(f.Tables, t)
			} else if records := KeyOfSpace(tableformat.DescribedTable(kv.Value)); records != nil {
				f.values[string(kv.Key)] = kv.Value
				keys = append(keys, records)
			} else if followsEntries {
				keys = append(keys, kv.Value)
			}
		}
	}
	for _, t := range f.Tables {
		for _, space := range SpacesOf(t.Records) {
			if value := f.values[string(space)]; bytes.Equal(KeyOfSpace(tableformat.DescribedTable(value)), t.Records) {
				t.Parent, t.Description = space, value
			}
		}
	}
	return nil
}

// readSpaces reads the own keys of the spaces that contain keys, unless it has read them before.
func (f *Finder) readSpaces(ctx context.Context, keys [][]byte) ([]Pair, error) {
	var unread [][]byte
	for _, key := range keys {
		for _, space := range SpacesOf(key) {
			if _, isRead := f.values[string(space)]; !isRead {
				f.values[string(space)] = nil
				unread = append(unread, bytes.Clone(space))
			}
		}
	}
	if len(unread) == 0 {
		return nil, nil
	}
	return f.get(ctx, unread)
}
