package query_test

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
)

func TestPlansRunOverGRPC(t *testing.T) {
	t.Parallel()
	world, err := sim.New(regionsOf(6, 5))
	require.NoError(t, err)
	cluster, err := serve.Start(world, serve.Config{})
	require.NoError(t, err)
	defer cluster.Close()
	w := &planWorld{t: t, ctx: t.Context()}
	w.db, err = tikvx.Open(w.ctx, []string{cluster.PD()})
	require.NoError(t, err)
	defer func() { require.NoError(t, w.db.Close(w.ctx)) }()
	require.NoError(t, w.db.Update(w.ctx, func(_ context.Context, tx *app.Txn) error {
		w.rows = nil
		for i := range 30 {
			w.rows = append(w.rows, string(rowKey(i)))
			require.NoError(t, tx.Put(rowKey(i), make([]byte, 2<<10))) // large replies are not copied
		}
		return nil
	}))

	cache := query.CacheResults(query.NewResultCache(1 << 20))
	for _, opt := range []query.PlanOption{nil, query.Pages(1, 2), query.ByBucket(), query.Streamed(), cache, cache} {
		require.Equal(t, w.rows, w.keys(w.parts(w.run(opt, query.InOrder()))...))
		keys := w.keys(w.parts(query.Coprocess(w.ctx, w.snapshot(), descending, everything, opt, query.Descending()))...)
		slices.Reverse(keys)
		require.Equal(t, w.rows, keys)
	}
	batched := w.parts(w.run(query.ByStore(4)))
	w.requireTable(batched)
	for _, p := range batched {
		require.EqualValues(t, 5, p.Work.Keys)
	}
	analyze := query.Plan{Kind: query.PlanAnalyze, Data: []byte{8, 1}}
	e := w.failure(query.Coprocess(w.ctx, w.snapshot(), analyze, everything))
	require.ErrorContains(t, e, "runs only its toy plans")
}
