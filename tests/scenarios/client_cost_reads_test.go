package scenarios_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The response with the region error reports no work, and so counts only as a request.
func TestCostCountsARetriedReadOnce(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1", "z=1")
	var cost app.Cost
	snapshot := c.db.SnapshotAt(c.now(), app.ReportCost(&cost))
	require.True(t, c.w.Split(regionKey("m")))
	c.must(func(ctx context.Context) error { return errorOf(snapshot.Get(ctx, b("z"))) })
	require.Equal(t, 2, cost.Requests)
	require.EqualValues(t, 1, cost.Work.Keys)
}

func TestCostHasTheWorkOfAReadThatMeetsALock(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=old")
	c.plantLocks(leftover{primary: "a", value: "new", ttl: time.Second})
	var cost app.Cost
	snapshot := c.db.SnapshotAt(c.now(), app.ReportCost(&cost))
	c.seen = nil
	c.do(func(ctx context.Context) { require.Equal(t, "old", valueText(ctx, snapshot, "a")) })
	require.Equal(t, 2, c.seen.count(ports.VerbGet))
	require.EqualValues(t, 3, cost.Work.Versions, "one for each get, and one for the status check")
	require.EqualValues(t, 1, cost.Work.Keys)
}

func TestCostHasTheWorkOfReadsOfFlushedKeys(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	var cost app.Cost
	tx := c.beginWith(c.db, []string{"a"}, app.Pipelined(), app.ReportCost(&cost))
	c.must(tx.Flush)
	before := cost
	c.seen = nil
	c.must(func(ctx context.Context) error { return errorOf(tx.Get(ctx, b("a"))) })
	require.Equal(t, 1, c.seen.count(ports.VerbBufferBatchGet))
	require.Equal(t, before.Requests+1, cost.Requests)
	require.Equal(t, before.Work.Versions+1, cost.Work.Versions)
	c.must(tx.Rollback)
}

// A cancelled batch get has a request in flight and another one in a backoff. Nothing is written for it after it has
// returned.
func TestCancelledBatchGetLeavesNothingRunning(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.put("a=1", "z=1")
	requests := 0
	c.w.Intercept(ports.VerbBatchGet, func(x *sim.Exchange) {
		requests++
		if string(x.Request.(*ports.BatchGetRequest).Keys[0]) == "a" {
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy})
		} else {
			x.Delay(time.Second)
		}
	})
	var cost app.Cost
	snapshot := c.db.SnapshotAt(c.now(), app.ReportCost(&cost))
	c.do(func(context.Context) {
		ctx, cancel := embed.Context(c.w, time.Minute)
		c.w.After(c.w.Now().Add(100*time.Millisecond), cancel)
		pairs, err := snapshot.BatchGet(ctx, keyList("a", "b", "y", "z"))
		require.ErrorIs(t, err, app.ErrCancelled)
		require.Empty(t, pairs)
	})
	atReturn, sent := cost, requests
	c.idle(time.Minute)
	require.GreaterOrEqual(t, sent, 2)
	require.Equal(t, sent, requests)
	require.Equal(t, atReturn, cost)
}

func TestCostHasTheWorkOfConcurrentReads(t *testing.T) {
	t.Parallel()
	runOnWall(t, sim.Config{Splits: keyList("k4")}, func(t *testing.T, _ *sim.Wall, db *app.Client) {
		const readers = 8
		for i := range readers {
			require.NoError(t, put(t.Context(), db, fmt.Sprint("k", i), "v"))
		}
		var cost app.Cost
		snapshot, err := db.Snapshot(t.Context(), app.ReportCost(&cost))
		require.NoError(t, err)
		var group sync.WaitGroup
		for i := range readers {
			group.Go(func() { require.NoError(t, errorOf(snapshot.Get(t.Context(), fmt.Append(nil, "k", i)))) })
		}
		group.Wait()
		require.EqualValues(t, readers, cost.Work.Keys)
	})
}
