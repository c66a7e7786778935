package dump

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

func TestInputWithoutRowsReplacesNothing(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, false, numbered(3))
		for text, csv := range map[string]CSVOptions{
			"key,value":               {},
			"key\tvalue\r\n\r\n":      {},
			"\ufeffkey,value\n,\n,\n": {},
			"id,name\n":               {Columns: []string{"id", "name"}},
			"Users\nkey,value\n":      {Skip: 1},
		} {
			for _, open := range []func(string) io.Reader{file, pipe} {
				for _, dryRun := range []bool{false, true} {
					_, err := Load(w.Context(), db, open(text), LoadOptions{Replace: true, All: true, CSV: csv, DryRun: dryRun})
					require.ErrorIs(w, err, ErrFormat, text)
					require.ErrorContains(w, err, "no rows", text)
				}
				_, err := Load(w.Context(), db, open(text), LoadOptions{Overwrite: true, All: true, CSV: csv})
				require.NoError(w, err, "an import without rows deletes nothing")
			}
		}
		const elsewhere = "key,value\nz,1\n"
		_, err := Load(w.Context(), db, file(elsewhere), LoadOptions{Replace: true, Range: app.PrefixRange([]byte("k"))})
		require.ErrorIs(w, err, ErrFormat)
		_, err = Load(w.Context(), db, file(elsewhere), LoadOptions{Replace: true, Range: app.PrefixRange([]byte("m"))})
		require.NoError(w, err, "the range is empty already")
		const lines = `{"key":"z","value":"1"}` + "\n"
		_, err = Load(w.Context(), db, file(lines), LoadOptions{Replace: true, Range: app.PrefixRange([]byte("k"))})
		require.ErrorIs(w, err, ErrFormat)
		_, err = Load(w.Context(), db, file(dumpText(nil, false)), LoadOptions{Replace: true, Range: app.PrefixRange(nil)})
		require.ErrorIs(w, err, app.ErrMisuse, "an unset prefix does not select the dump's whole range")
		require.Equal(w, numbered(3), contents(w, db, false))
	})
}

func TestDumpOfAnEmptyRangeEmptiesIt(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		empty := dumpOf(w, db, WriteOptions{})
		for _, opts := range []LoadOptions{{Replace: true}, {Replace: true, Edited: true, All: true}} {
			store(w, db, false, numbered(3))
			_, err := Load(w.Context(), db, file(empty), opts)
			require.NoError(w, err)
			require.Empty(w, contents(w, db, false))
		}
	})
}
