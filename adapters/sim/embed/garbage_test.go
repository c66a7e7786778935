package embed_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// Of 4,000 keys the last 1,000 are deleted and written again, a second apart. Small ranges are counted exactly.
func TestEstimateGarbage(t *testing.T) {
	alone(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, _ *sim.World) {
		for round, first := range []int{0, 3000, 3000} {
			require.NoError(t, db.Update(ctx, func(_ context.Context, tx *app.Txn) (err error) {
				for i := first; i < 4000 && err == nil; i++ {
					if key := fmt.Appendf(nil, "%04d", i); round == 1 {
						err = tx.Delete(key)
					} else {
						err = tx.Put(key, []byte("value"))
					}
				}
				return err
			}))
			task.Sleep(time.Second)
		}
		for keep, want := range map[time.Duration]int64{0: 200, 1500 * time.Millisecond: 200, 2500 * time.Millisecond: 0} {
			g, err := db.Admin().EstimateGarbage(ctx, app.PrefixRange([]byte("39")), keep)
			require.NoError(t, err)
			require.Equal(t, app.Garbage{Keys: 100, Sampled: 100, Versions: want, Bytes: want * 13 / 2}, g, keep)
		}
		g, err := db.Admin().EstimateGarbage(ctx, app.KeyRange{}, 0)
		require.NoError(t, err)
		require.Equal(t, [2]int64{4000, 1000}, [2]int64{g.Keys, g.Sampled})
		require.InEpsilon(t, 2000, g.Versions, 0.15)
		_, err = db.Admin().EstimateGarbage(ctx, app.KeyRange{}, -1)
		require.ErrorIs(t, err, app.ErrMisuse)
	})
}
