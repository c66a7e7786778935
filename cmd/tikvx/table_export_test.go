package main

import (
	"bytes"
	"compress/gzip"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

func TestTableExportsToAFile(t *testing.T) {
	t.Parallel()
	o, dir := newOperator(t, sim.Config{}), t.TempDir()
	require.NoError(t, store(o, people, person{ID: "d", City: "Köln"}))
	intact := o.data(personSpace.Range())
	file := func(name string) string { return filepath.Join(dir, name) }
	for _, name := range []string{"all.jsonl", "all.jsonl.gz"} {
		o.match("table query people -o '"+file(name)+"'", "0 $", "table delete people d", "0 $",
			"table put people '@"+file(name)+"'", "0 1 records added, 3 replaced\n$")
		require.Equal(t, intact, o.data(personSpace.Range()))
	}
	o.match(
		"table get people d -o '"+file("one")+"'", "0 $", "table get people z -o '"+file("missing")+"'", "1 ",
		"table query people z -o '"+file("empty")+"'", "0 $", "table query people -o ''", "2 .*--output is empty",
		"table put people '@"+file("empty")+"'", "0 0 records added, 0 replaced\n$",
	)
	one, err := os.ReadFile(file("one"))
	require.NoError(t, err)
	require.Equal(t, `{"ID":"d","Email":"","Name":"","City":"Köln"}`+"\n", string(one))
	require.NoFileExists(t, file("missing"))

	zipped, err := os.ReadFile(file("all.jsonl.gz"))
	require.NoError(t, err)
	_, err = gzip.NewReader(bytes.NewReader(zipped))
	require.NoError(t, err)
	require.Regexp(t, "^0 0 records added, 4 ", o.try(string(zipped), "table put people -"))
	require.Regexp(t, "^2 .*cut off", o.try(string(zipped[:len(zipped)-4]), "table put people -"))
	require.Regexp(t, "^2 tikvx: standard input: .*with xz", o.try("\xfd7zXZ\x00 and more", "table put people -"))
}

func TestTableExportLoadsAfterFieldsWereRemoved(t *testing.T) {
	t.Parallel()
	type before struct {
		ID, Fax string
		Desks   map[string][]struct{ Telex, Room string }
	}
	type after struct {
		ID    string
		Desks map[string][]struct{ Room string }
	}
	o, space := newOperator(t, sim.Config{}), tuple.New("shops")
	id := table.ID(tuple.Of1[string](space.Sub("id")), "ID")
	require.NoError(t, store(o, table.Define[before](space, id), before{ID: "1"},
		before{"2", "555", map[string][]struct{ Telex, Room string }{"Fax": {{"t", "r"}, {}}}}))
	shops := table.Define[after](space, id, table.Erasable("Fax", "Desks.Telex"))
	require.NoError(t, shops.Build(t.Context(), o.db, table.BuildOptions{}))

	const want = `{"ID":"1","Desks":null}` + "\n" + `{"ID":"2","Desks":{"Fax":[{"Room":"r"},{"Room":""}]}}` + "\n"
	require.Equal(t, "0 "+want+"tikvx: warning: the output omits the stored members that the table no longer lists: "+
		"Desks.Telex, Fax\n", o.try("", "table query shops"))
	o.match("table get shops 1", `0 {"ID":"1","Desks":null}\n.*lists: Fax\n$`, "table check shops", "0 ")
	require.Regexp(t, "^0 ", o.try(want, "table put shops -"))
	require.Equal(t, "0 "+want, o.try("", "table query shops"))
}

func TestTableExportHasTheWholeID(t *testing.T) {
	t.Parallel()
	type revision struct {
		Name   string    `json:",omitempty"`
		Number int       `json:",omitempty"`
		At     time.Time `json:",omitzero"`
		Hash   []byte
		Parent *revision `json:",omitempty"`
	}
	o, space := newOperator(t, sim.Config{}), tuple.New("revisions")
	ids := tuple.Of4[string, int, int64, []byte](space.Sub("id"))
	revisions := table.Define[revision](space, table.ID(ids, "Name", "Number", "At", "Hash"))
	require.NoError(t, store(o, revisions, revision{Parent: &revision{}}))
	const want = `{"Parent":{"Hash":null},"Name":"","Number":0,"At":"0001-01-01T00:00:00Z","Hash":""}` + "\n"
	require.Equal(t, "0 "+want, o.try("", "table query revisions"))
	o.match("table check revisions", "0 ")
	require.Equal(t, "0 0 records added, 1 replaced\n", o.try(want, "table put revisions -"))
}

func TestTableExportWithOrdinaryFieldsAsKeys(t *testing.T) {
	t.Parallel()
	type visit struct {
		Site struct {
			Host netip.Addr `json:",omitzero"`
			Port int        `json:",string,omitzero"`
		} `json:",omitzero"`
		Hash [2]byte `json:",omitzero"`
		At   time.Time
	}
	o, space := newOperator(t, sim.Config{}), tuple.New("visits")
	ids := tuple.Of4[string, int, []byte, time.Time](space.Sub("id"))
	visits := table.Define[visit](space, table.ID(ids, "Site.Host", "Site.Port", "Hash", "At"))
	v := visit{Hash: [2]byte{1, 2}, At: time.Date(2031, 5, 6, 7, 8, 9, 250_000, time.UTC)}
	v.Site.Host, v.Site.Port = netip.IPv6Loopback(), 80
	require.NoError(t, store(o, visits, v, visit{}))
	const id = " ::1 80 [1,2] 2031-05-06T09:08:09.00025+02:00"
	path := o.file("")
	o.match(
		"table get visits"+id, `0 {"Site":{"Host":"::1","Port":"80"}`, "table check visits", "0 ",
		"table query visits -o '"+path+"'", "0 $", "table delete visits"+id, "0 $",
		"table put visits --unchecked '@"+path+"'", "0 1 records added, 1 replaced\n$", "table get visits"+id, "0 ",
	)
}

// A key of milliseconds is the same for two instants, and neither record may replace the other.
func TestTablePutKeepsARecordOfAnotherInstant(t *testing.T) {
	t.Parallel()
	type reading struct{ At time.Time }
	o, space := newOperator(t, sim.Config{}), tuple.New("readings")
	readings := table.Define[reading](space, table.ID(tuple.Of1[int64](space.Sub("id")), "At"))
	require.NoError(t, store(o, readings, reading{time.Date(2031, 5, 6, 7, 8, 9, 250_000, time.UTC)}))
	o.refuses("table put readings '@"+o.file(`{"At":"2030-01-01T00:00:00Z"}`+"\n"+`{"At":"2031-05-06T07:08:09Z"}`)+"'",
		"2 .*nothing was changed: line 2: ")
}
