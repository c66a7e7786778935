package election

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestCampaignReportsTheStoredLeader(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		w.RequireSerializable()
		names, leaders, errs := []string{"\x00", "\xff"}, make([]string, 2), make([]error, 2)
		for i, name := range names {
			w.Go(fmt.Sprint("candidate-", i), func(ctx context.Context) error {
				leaders[i], errs[i] = New(db).Campaign(ctx, name)
				return nil
			})
		}
		w.Wait()
		leader, err := New(db).Campaign(w.Context(), "last")
		w.NoErr(err)
		for i, name := range names {
			if errs[i] == nil {
				require.Equal(w, leader, leaders[i])
			} else if tikvx.OutcomeOf(errs[i]) == tikvx.Aborted {
				require.NotEqual(w, leader, name)
			}
		}
	})
}
