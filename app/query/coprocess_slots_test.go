package query_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
)

// Urgent reads take every other slot, so the query has a waiting request whenever it yields a part.
func TestTimeInTheLoopIsNoWaitAtTheStoreLimit(t *testing.T) {
	t.Parallel()
	cfg := regionsOf(8, 2)
	cfg.Stores = 1
	for _, parts := range []int{1, 8} {
		withTable(t, cfg, 16, func(w *planWorld) {
			var cost app.Cost
			s, read := w.snapshot(), 0
			w.Go("urgent", func(*sim.Task) {
				for range 20 {
					require.NoError(t, errorOf(s.With(app.HighPriority()).Get(w.ctx, rowKey(0))))
				}
			})
			for _, err := range query.Coprocess(w.ctx, s.With(app.ReportCost(&cost)), ascending, everything) {
				require.NoError(t, err)
				w.sleep(time.Second)
				if read++; read == parts {
					break
				}
			}
			require.Positive(t, cost.Pauses.Stores)
			require.Less(t, cost.Pauses.Stores, time.Second)
		}, app.WithStoreLimit(1))
	}
}
