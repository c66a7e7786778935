package table_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

// The functions return keys with spare capacity, and one returns the same unsorted slice each time.
func TestIndexLeavesTheMemoryOfItsFunctionAlone(t *testing.T) {
	run(t, func(w world) {
		withRoom := func(key []byte) []byte { return append(key, make([]byte, 64)...)[:len(key)] }
		city, a, b := withRoom(cities.Key("a")), withRoom(tags.Key("a")), withRoom(tags.Key("b"))
		both := [][]byte{b, nil, a}
		constant := declare(
			table.Sorted(tuple.Space(cities), func(rec) []byte { return city }),
			table.SortedEach(tuple.Space(tags), func(rec) [][]byte { return both }))
		w.do(put(constant, rec{ID: "1", City: "a"}))
		require.Equal(w, [][]byte{tags.Key("b"), nil, tags.Key("a")}, both)
		for _, key := range [][]byte{city, a, b} {
			require.Empty(w, bytes.Trim(key[len(key):cap(key)], "\x00"))
		}
		w.do(del(constant, "1"))
	})
}

// A call omits the definitions that its catalog does not list. A later call reads the same description with another
// catalog, and must see all of them.
func TestCallsDoNotChangeEachOthersDescription(t *testing.T) {
	run(t, func(w world) {
		parent := tuple.New("shared")
		records, index := tuple.Of1[string](parent.Sub("id")), tuple.Of1[string](parent.Sub("index"))
		on := func(field string) recs {
			return table.Define[rec](parent, table.ID(records, "ID"), table.On(index, field))
		}
		w.do(put(on("City"), rec{ID: "1"}))
		catalog := tuple.Space(records).Key()
		listed := w.data()[string(catalog)]

		redefined := on("Email")
		w.do(bypass(catalog, `{"indexes":{}}`))
		require.ErrorIs(w, w.try(pageOf(redefined, index.Range())), table.ErrNotReady)
		w.do(bypass(catalog, string(listed)))
		require.ErrorIs(w, w.try(pageOf(redefined, index.Range())), table.ErrOutdated)
	})
}
