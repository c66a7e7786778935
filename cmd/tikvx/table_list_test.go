package main

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
)

func TestTableList(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	plain := tuple.Of1[int](tuple.New("plain").Sub("id"))
	require.NoError(t, store(o, table.New(tuple.Space(plain), plain.Key), 1))
	for i := range 2 {
		space := tuple.Of1[int](tuple.New("tenant")).With(i).Sub("logins")
		require.NoError(t, store(o, table.Define[login](space, table.ID(tuple.Of1[int](space.Sub("id")), "ID")), login{}))
	}
	require.NoError(t, o.db.Update(t.Context(), func(_ context.Context, tx *tikvx.Txn) (err error) {
		for i := 0; i < (idleReadsOfSpace+2)*listPage && err == nil; i++ {
			err = tx.Put(tuple.Of1[int](tuple.New("order")).Key(i), []byte("{}"))
		}
		return err
	}))
	require.Equal(t, `0 table | records | indexes | described
("people") | ("people", "id") | 3 | true
("plain", "id") | ("plain", "id") | 0 | false
tikvx: ("order") has many other keys, and was not searched to its end; give it as PREFIX to search it
`, o.try("", "table list"))
	o.match("table list tenant --json",
		`0 {"table":"\(\\"tenant\\", 0, [^\n]*\n{"table":"\(\\"tenant\\", 1, [^\n]*true}\n$`,
		"table list --depth 3", `0 .*"plain".*"tenant", 1`, "table list people", `0 .*"people"`,
		"table list order", "0 tikvx: no table was found", "table list --depth 0", "2 ")
}
