package simtest_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestInterceptedCommitWaitsUntilReleased(t *testing.T) {
	simtest.Run(t, sim.Config{}, func(w *simtest.World, db *app.Client) {
		var held *sim.Exchange
		remove := w.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
			held = x
			x.Hold()
		})
		committed := false
		w.Go("writer", func(ctx context.Context) error {
			err := db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put([]byte("k"), []byte("v")) })
			committed = true
			return err
		})
		w.Do(func(s *sim.World) { s.Heal() })
		time.Sleep(500 * time.Millisecond)
		remove()
		require.False(w, committed)
		w.Do(func(*sim.World) { held.Release() })
		w.Wait()
		require.True(w, committed)
	})
}
