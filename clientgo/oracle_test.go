package clientgo_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"

	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/tikv"
)

func TestCachedTimestampsAreCurrentAfterAFreeze(t *testing.T) {
	simtest.Run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		ctx, source := w.Context(), tikv.Wrap(w.Client("frozen")).GetOracle()
		freeze := func(d time.Duration) {
			time.Sleep(time.Minute)
			w.Do(func(s *sim.World) { s.Pause("frozen", d) })
			time.Sleep(time.Minute - time.Millisecond)
		}
		age := func(ts uint64, err error) time.Duration {
			w.NoErr(err)
			now, err := db.Timestamp(ctx)
			w.NoErr(err)
			return now.Time().Sub(oracle.GetTimeFromTS(ts))
		}
		freeze(time.Minute)
		require.Less(w, age(source.GetLowResolutionTimestamp(ctx, nil)), time.Second)
		freeze(time.Minute)
		require.Less(w, age(source.GetStaleTimestamp(ctx, oracle.GlobalTxnScope, 10)), 11*time.Second)
		freeze(2 * time.Minute)
		require.Greater(w, age(source.GetLowResolutionTimestamp(ctx, nil)), time.Minute, "PD does not respond")
		time.Sleep(time.Minute)
	})
}
