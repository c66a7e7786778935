package query_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

// table is the prefix of keys that are as long as TiDB's row keys.
const table = "t01234567_r0123456"

func TestPrefixOfATableOrIndexIsNotTakenForOneKey(t *testing.T) {
	for _, prefix := range []string{"t01234567_r", "t01234567_i01234567"} {
		withTable(t, sim.Config{}, 0, func(w *planWorld) {
			w.rows = []string{prefix, prefix + "\x00", prefix + "a", prefix + "b", prefix + "c"}
			w.put("v", w.rows...)
			ranges, s := []app.KeyRange{app.PrefixRange([]byte(prefix))}, w.snapshot()
			w.requireTable(w.parts(query.Coprocess(w.ctx, s, ascending, ranges)))
			w.requireTable(w.parts(query.Coprocess(w.ctx, s, descending, ranges, query.Descending(), query.Streamed())))
		})
	}
}

func TestRangeBetweenRegionBoundsIsNotTakenForOneKey(t *testing.T) {
	cfg := sim.Config{Splits: [][]byte{[]byte(table + "a\xff"), []byte(table + "b\x00")}}
	withTable(t, cfg, 0, func(w *planWorld) {
		w.rows = []string{table + "a\xff", table + "a\xff1", table + "b\x00"}
		w.put("v", w.rows...)
		w.requireTable(w.parts(w.run()))
		w.requireTable(w.parts(w.run(query.ByStore(3))))
	})
}

func TestRangeOfOneRowStaysAPoint(t *testing.T) {
	withTable(t, sim.Config{}, 0, func(w *planWorld) {
		w.put("v", table+"a", table+"a1")
		ranges := []app.KeyRange{app.PrefixRange([]byte(table + "a"))}
		w.watch(func(_ *sim.Exchange, q *ports.CoprocessorRequest) { require.Equal(t, ranges, q.Ranges) })
		require.Equal(t, []string{table + "a"}, w.keys(w.parts(query.Coprocess(w.ctx, w.snapshot(), ascending, ranges))...))
	})
}
