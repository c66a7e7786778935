package guide

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// Each of Follow's snapshots takes longer than the GC life time.
func TestFollowFinishesALongSnapshotOnlyUnderAHold(t *testing.T) {
	for _, held := range []bool{false, true} {
		simulate(t, func(w *simtest.World, db *tikvx.Client) {
			ctx, snapshots := w.Context(), 0
			stockProducts(w, db, productCount)
			if held {
				hold, err := snapshot(w, db).Hold(ctx)
				w.NoErr(err)
				defer func() { w.NoErr(hold.Release(ctx)) }()
			}
			for batch, err := range db.Follow(ctx, productIDs.Range(), 0, tikvx.WatchBuffer(16<<10)) {
				w.NoErr(err)
				if batch.Reset {
					snapshots++
					time.Sleep(11 * time.Minute) // virtual time
					_, err = db.Admin().GC(ctx, 10*time.Minute)
					w.NoErr(err)
				}
				if batch.Through != 0 || snapshots == 2 {
					break
				}
			}
			require.Equal(w, held, snapshots == 1)
		})
	}
}
