package main

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

const peopleSpace, yearSpace = `("people", "id")`, `("people", "year")`

// peopleTable is a cluster with a table of numbers, which an old and a new release declare.
type peopleTable struct {
	cli
	db       *tikvx.Client
	old, new *table.Table[int]
}

func newPeopleTable(t *testing.T, records int) peopleTable {
	space := tuple.New("people")
	index := func(name string) (tuple.Space, func(int) []byte) {
		return space.Sub(name), tuple.Of1[int](space.Sub(name)).Key
	}
	ids, key := index("id")
	p := peopleTable{cli: steppedCLI(t, servedCluster(t, sim.Config{}))}
	p.old = table.New(ids, key, table.Unique(index("\u00e9\x1b")).Later())
	p.new = table.New(ids, key, table.Unique(index("\u00e9\x1b")), table.Sorted(index("year")))
	var err error
	p.db, err = tikvx.Open(t.Context(), []string{p.pd})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.db.Close(context.Background())) })
	require.NoError(t, p.writeOld(records))
	return p
}

func (p peopleTable) writeOld(records int) error {
	var all []int
	for i := range records {
		all = append(all, i)
	}
	return p.db.Update(p.t.Context(), func(ctx context.Context, tx *tikvx.Txn) error { return p.old.Put(ctx, tx, all...) })
}

// startBuild leaves the new index in its wait.
func (p peopleTable) startBuild() {
	ctx, cancel := context.WithCancel(p.t.Context())
	defer cancel()
	err := p.new.Build(ctx, p.db, table.BuildOptions{OnProgress: func(table.Progress) { cancel() }})
	require.ErrorIs(p.t, err, context.Canceled)
}

func (p peopleTable) list(flags ...string) string {
	status, out, stderr := call(p.t, append([]string{"table", peopleSpace, "--pd", p.pd}, flags...)...)
	require.Zero(p.t, status, stderr)
	return regexp.MustCompile("  +").ReplaceAllString(out, " | ")
}

func TestTableListsIndexes(t *testing.T) {
	t.Parallel()
	p := newPeopleTable(t, 1)
	const header, unique = "index | kind | state | build\n", `("people", "\u00e9\x1b") | unique | `
	require.Equal(t, header+unique+"ready, optional | done\n", p.list())
	p.startBuild()
	require.Contains(t, p.list(), header+unique+"ready | done\n"+yearSpace+" | sorted | building | can continue at ")
	require.Regexp(t, `"optional":false}\n`+
		`{"index":"\(\\"people\\", \\"year\\"\)","kind":"sorted","state":"building","optional":false,"since":"\d+"}\n$`,
		p.list("--json"))
	p.expect("", "table", "drop-index", peopleSpace, "(\"people\",\"\u00e9\\x1b\")", "--yes")
	p.expect("", "table", "drop-index", peopleSpace, yearSpace, "--yes")
	require.Empty(t, p.list())
}

func TestTableListsThePositionOfASweep(t *testing.T) {
	t.Parallel()
	p := newPeopleTable(t, 1)
	p.expect("", "put", "--ignore-tables", "--key-format", "tuple", `("people", "\u00e9\x1b")`,
		`{"since":463267587949068289}`)
	require.Contains(t, p.list(), "ready, optional | done, and swept until 202")
}

func TestTableDropsAnIndexDuringItsBuild(t *testing.T) {
	t.Parallel()
	p := newPeopleTable(t, 200)
	// The reports follow the batch of the entries, and the two batches of the records.
	for batches, after := range []string{peopleSpace, `("people", "id", 127)`, `("people", "id", 199)`} {
		_, err := p.db.DeleteRange(t.Context(), tuple.New("people").Sub("year").Range())
		require.NoError(t, err)
		p.startBuild()
		p.expect("", "put", "--ignore-tables", "--key-format", "tuple", yearSpace, `{"since":1}`) // ends the wait
		reports := 0
		err = p.new.Build(t.Context(), p.db, table.BuildOptions{OnProgress: func(table.Progress) {
			if reports++; reports > batches {
				require.Contains(t, p.list(), yearSpace+" | sorted | building | after "+after+"\n")
				require.ErrorIs(t, p.writeOld(1), table.ErrOutdated)
				p.expect("", "table", "drop-index", peopleSpace, yearSpace, "--yes")
			}
		}})
		require.ErrorIs(t, err, table.ErrNotReady)
		require.NoError(t, p.writeOld(1))
		require.NotContains(t, p.list(), "year")
	}
}

func TestTableDropsAnIndexByItsName(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	old := definePeople[person]()
	require.NoError(t, people.Build(t.Context(), o.db, table.BuildOptions{}))
	require.ErrorIs(t, store(o, old, person{}), table.ErrOutdated)
	o.refuses(
		"table drop-index people year", `2 .*this will drop the index \("people", "year"\): reads through it will fail; type`,
		"table drop-index people email", "2 .*will not prevent duplicates",
		"table drop-index people id --yes", "1 .*has no index", "table drop people year", "2 .*did you mean drop-index",
		"table drop-index nobody year --yes", "2 .*no table with a description",
	)
	require.Regexp(t, "^0 ", o.try("yes\n", "table drop-index people year"))
	require.NoError(t, store(o, old, person{}))
	o.match(`table drop-index '("people", "id")' city --yes`, "0 $",
		`table drop-index people '("people", "email")' --yes`, "0 $", `table '("people", "id")'`, "0 .*has no indexes")
}

func TestTableErrors(t *testing.T) {
	t.Parallel()
	p := newPeopleTable(t, 1)
	p.startBuild()
	p.expect("", "put", "--key-format", "tuple", `("later")`, `{"indexes":{},"within":"5s"}`)
	p.expect("", "put", "--key-format", "tuple", `("odd")`, `{"indexes":{"\u001b":{"state":"ready"}}}`)
	const drop = "drop-index|" + peopleSpace + "|"
	for args, want := range map[string]string{
		`("people")`:          `1 .*\("people"\) has no catalog`,
		yearSpace:             `2 .*is not a table`,
		`("people", "id", 0)`: `2 .*is not a table`,
		`people`:              `2 .*SPACE must be a tuple`,
		`("odd")`:             `5 .*lists "\\x1b"`,

		drop + `("year")`:                  `1 .*has no index \("year"\)`,
		drop + `("year")|--yes`:            `1 .*has no index`,
		drop + `year`:                      `2 .*INDEX must be the index's whole space`,
		drop:                               `2 .*INDEX must be a word, or a tuple`,
		`drop-index|("later")|("x")|--yes`: `5 .*upgrade tikvx`,
	} {
		status, out, stderr := call(t, append([]string{"table", "--pd", p.pd}, strings.Split(args, "|")...)...)
		require.Regexp(t, "^"+want, fmt.Sprint(status, " ", stderr), args)
		require.Empty(t, out)
	}
}
