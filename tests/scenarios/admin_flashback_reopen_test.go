package scenarios_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A busy TiKV still rejects requests for a moment after it has reopened a region.
func TestCancelFlashbackWaitsUntilAReopenedRegionServes(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=old")
	to := c.now()
	c.put("a=new")
	rejections := 0
	c.w.Intercept(ports.VerbFlashbackToVersion, func(*sim.Exchange) { rejections = 3 })
	c.w.Intercept(ports.VerbScanLock, func(x *sim.Exchange) {
		if rejections > 0 {
			rejections--
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultFlashbackInProgress})
		}
	})
	c.must(func(ctx context.Context) error {
		var job app.FlashbackJob
		_, err := c.db.Admin().Flashback(ctx, app.KeyRange{}, to, func(saved app.FlashbackJob) error {
			if job = saved; job.Phase == app.FlashbackFinishing {
				return errGivenUp
			}
			return nil
		})
		require.ErrorIs(t, err, errGivenUp)
		return c.db.Admin().CancelFlashback(ctx, job.Range, job.StartTS)
	})
	require.Zero(t, rejections)
	require.NotEqual(t, c.getAt(to, "a"), c.get("a"))
}
