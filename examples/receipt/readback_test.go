package receipt

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestDepositStoresWhatItReports(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		outcomes := make([]tikvx.Outcome, 2)
		for i := range outcomes {
			w.Go(fmt.Sprint("caller-", i), func(ctx context.Context) error {
				outcomes[i] = tikvx.OutcomeOf(deposit(ctx, db))
				return nil
			})
		}
		w.Wait()
		s, err := db.Snapshot(w.Context())
		w.NoErr(err)
		pairs, err := s.BatchGet(w.Context(), [][]byte{coins, receipt})
		w.NoErr(err)
		if slices.Contains(outcomes, tikvx.Committed) || slices.Contains(outcomes, tikvx.Unknown) && len(pairs) > 0 {
			require.Equal(w, tikvx.Pairs{{Key: coins, Value: []byte("o")}, {Key: receipt, Value: []byte("done")}}, pairs)
		} else {
			require.Empty(w, pairs)
		}
	})
}
