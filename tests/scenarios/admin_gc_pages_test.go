package scenarios_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// A page of ScanLock ends among the holders of the last key. The last holder has no other lock that GC could find.
func TestGCResolvesTheHoldersThatAPageCutsOff(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{Splits: keyList("n")}, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		o := &foreignClient{t, w, task, w.Client("other")}
		keys := make([]string, 1023)
		for i := range keys {
			keys[i] = fmt.Sprintf("m%04d", i)
		}
		o.lockShared("p1", keys...)
		for _, primary := range []string{"p2", "p3", "p4"} {
			o.lockShared(primary, keys[len(keys)-1])
		}
		task.Sleep(time.Hour)
		require.NoError(t, errorOf(db.Admin().GC(ctx, 10*time.Minute)))
		require.Empty(t, w.Locks())
	})
}
