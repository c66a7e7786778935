package main

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

func TestTableCheckAndRepair(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	intact := o.data(personSpace.Range())
	const bypass, repair = " --ignore-tables --key-format tuple ", "table repair people --trust-description"
	o.match(
		"table check people", "0 3 of 3 indexes checked", "del"+bypass+`'("people", "email", "a@x")'`, "0 $",
		"table check people", `1 .*run "tikvx table repair".*the key is \("people", "email", "a@x"\)`,
		"table check people --index city --index year", "0 2 of 3 ", "table check people --index email", "1 ",
		"table check people --index phone", "1 .*has no index", "table check people --index ''", "2 ",
		"table repair people", "2 .*with --trust-description", repair, "0 3 indexes match", "table check people", "0 ",
	)
	require.Equal(t, intact, o.data(personSpace.Range()), "the optional index stays optional")
	o.match(
		"put"+bypass+`'("people", "id", "c")' '{"ID":"c","Year":"x"}'`, "0 $",
		"table check people", `1 .*the record \("people", "id", "c"\) .*"Year" must be .*correct the value`,
		"table get people c", `5 .*the field Year .*correct the value at \("people", "id", "c"\)`,
		"put"+bypass+`'("people", "id", "c")' '{"ID":"c","Email":"a@x"}'`, "0 $",
		repair, `5 .*change the record whose key is \("people", "id", "c"\), and repeat`,
		`table put people '{"ID":"c","Email":"c@x"}' --trust-description`, "0 0 records added, 1 ", repair, "0 ",
	)
	require.NoError(t, people.Check(t.Context(), o.snapshot()))
}

func TestTableCheckValidatesRecordsWithoutIndexes(t *testing.T) {
	t.Parallel()
	o, space := newOperator(t, sim.Config{}), tuple.New("plain")
	require.NoError(t, store(o, table.Define[person](space, table.ID(tuple.Of1[string](space.Sub("id")), "ID")), person{}))
	for _, c := range [][2]string{
		{`{"ID":"1","Name":555}`, `1 .*"Name" must be a string`}, {`{"ID":"1","Year":3.0}`, `1 .*"Year" must be an integer`},
		{`{"ID":"2"}`, `1 .*its ID gives the key \("plain", "id", "2"\)`}, {`{"ID":"1"`, "1 .*one JSON object"},
		{`{"ID":"1","Removed":7}`, "0 0 of 0 indexes checked, and no damage found in 2 records\n$"},
	} {
		o.match("put --ignore-tables"+asTuples+`'("plain", "id", "1")' '`+c[0]+"'", "0 $", "table check plain", c[1])
	}
	o.match("put --ignore-tables"+asTuples+`'("plain", "id", "1")' '{"ID":1}'`, "0 $",
		`table put plain '{"ID":"1"} {"ID":"2"}'`, "0 1 records added, 1 replaced\n$", "table check plain", "0 ")
}

func TestTableCheckOfAnIndexThatIsNotReady(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	ctx, stop := context.WithCancel(t.Context())
	next := definePeople[person](table.On(years, "Year"), table.On(tuple.Of1[string](personSpace.Sub("tag")), "Tags"))
	err := next.Build(ctx, o.db, table.BuildOptions{OnProgress: func(table.Progress) { stop() }})
	require.ErrorIs(t, err, context.Canceled)
	o.match("table check people", `5 3 of 4 .*\("people", "tag"\) is not ready`, "table check people --index tag", "5 ",
		"table check people --index city", "0 1 of 4 ")
}

func TestTableSweep(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	soon := o.snapshot().TS().Time().Add(time.Hour)
	require.NoError(t, store(o, logins, login{ID: 1}, login{ID: 2, Expires: soon}, login{ID: 3, Expires: soon}))
	require.NoError(t, o.sleep(t.Context(), 2*time.Hour))
	o.match(
		"table count session", "0 1\n$", "table get session 2", "1 ", "table sweep session", "0 2 expired records removed\n$",
		`table put session '{"ID":1,"Expires":"2001-01-01T00:00:00Z"}'`, "0 .*expiry has passed for 1 of the records",
		`table put session '{"ID":1,"Expires":"1970-01-01T00:00:00Z"}'`, "2 .*before 1980",
		"table sweep people", "2 .*nothing to sweep",
	)
	require.Empty(t, o.data(loginIDs.Range()))
}

func TestTableUnlistsAMember(t *testing.T) {
	t.Parallel()
	type untagged struct {
		ID, Email, Name, City string
		Year                  int16
	}
	o, old := newOperator(t, sim.Config{}), definePeople[untagged](table.On(years, "Year"))
	require.ErrorIs(t, store(o, old, untagged{ID: "a"}), table.ErrOutdated)
	o.refuses("table unlist people Tags", `2 .*let programs erase the member "Tags"`,
		"table unlist people id --yes", "2 .*ID",
		"table unlist people Year --yes", "2 .*first drop it", "table unlist people Phone --yes", "1 .*no member")
	require.Regexp(t, "^0 ", o.try("yes\n", "table unlist people tags"))
	o.match(`table put people '{"ID":"d"}'`, "0 1 records added")
	require.NoError(t, store(o, old, untagged{ID: "a"}))
}

// A client can use a catalog for a second, so the index is building for that long. A change restarts the drop.
func TestTableDropTakesTwoSteps(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	step, catalog, waits := o.sleep, tuple.Space(personIDs).Key(), 0
	ready, began := o.data(personSpace.Range())[peopleSpace], o.snapshot().TS().Time()
	o.sleep = func(ctx context.Context, d time.Duration) error {
		require.Contains(t, o.data(personSpace.Range())[peopleSpace], `year\")":{"state":"building"`)
		if waits++; waits == 1 {
			require.NoError(t, o.db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error {
				return tx.Put(catalog, []byte(ready))
			}))
		}
		return step(ctx, d)
	}
	o.expect("", "table", "drop-index", peopleSpace, yearSpace, "--yes")
	require.GreaterOrEqual(t, waits, 2)
	require.Greater(t, o.snapshot().TS().Time().Sub(began), 2*time.Second)
	require.NotContains(t, o.data(personSpace.Range())[peopleSpace], "year")
}
