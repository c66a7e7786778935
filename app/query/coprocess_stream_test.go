package query_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app/query"
)

func TestStreamYieldsARegionInParts(t *testing.T) {
	t.Parallel()
	withTable(t, regionsOf(3, 5), 9, func(w *planWorld) {
		parts := w.parts(w.run(query.Streamed(), query.InOrder()))
		require.Equal(t, []int{2, 2, 1, 2, 2, 0, 0}, w.sizes(parts), "the last two parts only complete the ranges")
		require.Equal(t, w.rows, w.keys(parts...))
		require.Equal(t, 3, w.opened)
	})
}

// The store dies after each possible number of parts, also between the last rows and the end of the stream.
func TestBrokenStreamResumesAfterItsLastPart(t *testing.T) {
	t.Parallel()
	for crashAfter := 1; crashAfter <= 3; crashAfter++ {
		for _, plan := range []query.Plan{ascending, descending} {
			withTable(t, sim.Config{}, 7, func(w *planWorld) {
				order := query.InOrder()
				if string(plan.Data) == sim.PlanDescending {
					order = query.Descending()
					slices.Reverse(w.rows)
				}
				var parts []query.Part
				for p, err := range query.Coprocess(w.ctx, w.snapshot(), plan, everything, query.Streamed(), order) {
					require.NoError(t, err)
					if parts = append(parts, p); len(parts) == crashAfter {
						w.Crash(p.Store)
					}
				}
				require.Equal(t, w.rows, w.keys(parts...))
				require.NotEqual(t, parts[0].Store, parts[len(parts)-1].Store)
			})
		}
	}
}

func TestSilentStreamIsResumedElsewhere(t *testing.T) {
	t.Parallel()
	withTable(t, sim.Config{}, 7, func(w *planWorld) {
		var parts []query.Part
		for p, err := range w.run(query.Streamed()) {
			require.NoError(t, err)
			if parts = append(parts, p); len(parts) == 1 {
				w.Hang(p.Store)
			}
		}
		require.Equal(t, w.rows, w.keys(parts...))
	})
}
