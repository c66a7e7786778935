package query_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/serve"
	"github.com/tikvx/tikvx/app/query"
)

func TestPlansRunOverGRPC(t *testing.T) {
	withServedTable(t, regionsOf(6, 5), 30, func(w *planWorld, _ *serve.Cluster) {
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
	})
}
