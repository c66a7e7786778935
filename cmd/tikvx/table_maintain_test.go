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
		"table repair people", "2 .*with --trust-description", repair, "0 3 indexes match", "table check people", "0 ",
	)
	require.Equal(t, intact, o.data(personSpace.Range()), "the optional index stays optional")
	o.match(
		"put"+bypass+`'("people", "id", "c")' '{"ID":"c","Year":"x"}'`, "0 $",
		"table check people", `1 .*the field Year .*correct the value at \("people", "id", "c"\)`,
		"put"+bypass+`'("people", "id", "c")' '{"ID":"c","Email":"a@x"}'`, "0 $",
		repair, `5 .*change the record whose key is \("people", "id", "c"\), and repeat`,
		`table put people '{"ID":"c","Email":"c@x"}' --trust-description`, "0 $", repair, "0 ",
	)
	require.NoError(t, people.Check(t.Context(), o.snapshot()))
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
	o.match(`table put people '{"ID":"d"}'`, "0 $")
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
	o.expect("", "table", peopleSpace, "--drop", yearSpace, "--yes")
	require.GreaterOrEqual(t, waits, 2)
	require.Greater(t, o.snapshot().TS().Time().Sub(began), 2*time.Second)
	require.NotContains(t, o.data(personSpace.Range())[peopleSpace], "year")
}
