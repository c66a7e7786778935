package scenarios_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// In these tests, jobs remove the prefix "tmp/" while transactions have keys both inside and outside it.

func tmpRange() app.KeyRange { return app.PrefixRange(b("tmp/")) }

func (c *cluster) deleteTmp(opts ...app.RangeOption) time.Duration {
	c.t.Helper()
	return c.must(func(ctx context.Context) error { return errorOf(c.db.Admin().DeleteRange(ctx, tmpRange(), opts...)) })
}

// commitAndCrash commits the pairs with a new client, which crashes before it has committed "user/1".
func (c *cluster) commitAndCrash(pairs []string, opts ...app.ClientOption) {
	db, process := c.client("mover", opts...)
	intercept(c.w, "mover", ports.VerbCommit, func(x *sim.Exchange) {
		if bytes.HasSuffix(x.Request.(*ports.CommitRequest).Keys[0], b("user/1")) {
			x.Drop()
		}
	})
	require.NoError(c.t, errorOf(c.commit(c.begin(db, pairs...))))
	c.idle(time.Second)
	process.Crash()
}

// plantAsyncCommit leaves an async commit with the primary key "a", of which only the secondary "tmp/1" is committed.
func (c *cluster) plantAsyncCommit() {
	start := c.now()
	req := &ports.PrewriteRequest{
		Primary: b("a"), StartTS: start, TTL: 3000, MinCommitTS: start + 1,
		UseAsyncCommit: true, Secondaries: keyList("tmp/1", "user/1"),
	}
	for _, k := range keyList("a", "tmp/1", "user/1") {
		req.Mutations = append(req.Mutations, ports.Mutation{Key: k, Value: b("v")})
	}
	c.w.Engine().Prewrite(req, &ports.PrewriteReply{})
	commit := &ports.CommitRequest{Keys: keyList("tmp/1"), StartTS: start, CommitTS: c.now()}
	c.w.Engine().Commit(commit, &ports.CommitReply{})
}

func TestRemovingARangeKeepsCommittedWritesOutsideIt(t *testing.T) {
	pairs := []string{"tmp/1=v", "user/1=v"}
	for jobName, job := range map[string]func(context.Context, *app.Admin, ports.Timestamp) error{
		"delete": func(ctx context.Context, a *app.Admin, _ ports.Timestamp) error {
			return errorOf(a.DeleteRange(ctx, tmpRange()))
		},
		"destroy": func(ctx context.Context, a *app.Admin, safePoint ports.Timestamp) error {
			return a.DestroyRange(ctx, tmpRange(), app.UnusedSince(safePoint))
		},
		"flashback": func(ctx context.Context, a *app.Admin, safePoint ports.Timestamp) error {
			return errorOf(a.Flashback(ctx, tmpRange(), safePoint+1, func(app.FlashbackJob) error { return nil }))
		},
	} {
		for name, crash := range map[string]func(*cluster){
			"primary":         func(c *cluster) { c.commitAndCrash(pairs) },
			"async primary":   func(c *cluster) { c.commitAndCrash(pairs, app.FastCommits()) },
			"async secondary": (*cluster).plantAsyncCommit,
		} {
			t.Run(jobName+"/"+name, func(t *testing.T) {
				c := newCluster(t, "tmp/", "user/")
				safePoint := c.now()
				c.idle(time.Minute)
				gc := c.w.Go("gc", func(*sim.Task) {
					ctx, cancel := embed.Context(c.w, time.Hour)
					defer cancel()
					require.NoError(t, errorOf(c.db.Admin().GC(ctx, 0, app.UpTo(safePoint))))
				})
				c.awaitCondition(time.Hour, gc.Done, "GC hangs")
				crash(c)
				require.Nil(t, c.w.Engine().Lock(b("tmp/1")))
				require.NotNil(t, c.w.Engine().Lock(b("user/1")))
				c.must(func(ctx context.Context) error { return job(ctx, c.db.Admin(), safePoint) })
				require.Equal(t, "user/1=v", c.get("tmp/1", "user/1"))
			})
		}
	}
}

func TestDeleteRangeKeepsCommittedWritesInItsKeyspace(t *testing.T) {
	c := newClusterWith(t, sim.Config{API: sim.APIV2})
	c.db, _ = c.client("admin", app.WithKeyspace("DEFAULT"))
	c.must(func(ctx context.Context) error { return errorOf(c.db.Admin().SplitRegions(ctx, keyList("user/"))) })
	c.commitAndCrash([]string{"tmp/1=v", "user/1=v"}, app.WithKeyspace("DEFAULT"))
	c.deleteTmp()
	require.Equal(t, "user/1=v", c.scan())
}

func TestDeleteRangeFindsADependentLockAfterAPageOfOthers(t *testing.T) {
	c := newCluster(t)
	unrelated := leftover{primary: "a", value: "v", ttl: time.Hour}
	for i := range 1100 {
		unrelated.keys = append(unrelated.keys, fmt.Sprint("b", i))
	}
	c.plantLocks(unrelated)
	c.plantLocks(leftover{primary: "tmp/1", keys: []string{"user/1"}, value: "v", ttl: time.Second, commit: true})
	c.deleteTmp()
	require.Equal(t, "user/1=v", c.get("user/1"))
	require.NotNil(t, c.w.Engine().Lock(b("a")))
}

func TestDeleteRangeRemovesOnlyTheDependentHolderOfASharedLock(t *testing.T) {
	c := newCluster(t)
	c.do(func(ctx context.Context) {
		var txns []*app.Txn
		for _, primary := range []string{"a", "tmp/1"} {
			tx, err := beginAndLock(ctx, c.db, primary)
			require.NoError(t, err)
			require.NoError(t, errorOf(tx.Lock(ctx, keyList("user/1"), app.Shared())))
			require.NoError(t, tx.Put(b(primary), b("v")))
			txns = append(txns, tx)
		}
		require.NoError(t, errorOf(c.db.Admin().DeleteRange(ctx, tmpRange())))
		var primaries [][]byte
		for l, err := range c.db.Admin().Locks(ctx, app.SingleKey(b("user/1")), ports.MaxTimestamp) {
			require.NoError(t, err)
			for _, holder := range l.Shared {
				primaries = append(primaries, holder.Primary)
			}
		}
		require.Equal(t, keyList("a"), primaries)
		require.NoError(t, errorOf(txns[0].Commit(ctx)))
	})
}

func TestDeleteRangeNeedsEveryRegionUnlessTheLockScanIsSkipped(t *testing.T) {
	c := newCluster(t, "user/")
	c.put("tmp/1=v")
	intercept(c.w, "client", ports.VerbScanLock, func(x *sim.Exchange) {
		if x.Request.(*ports.ScanLockRequest).Range.Contains(b("user/1")) {
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultFlashbackInProgress})
		}
	})
	c.do(func(ctx context.Context) {
		report, err := c.db.Admin().DeleteRange(ctx, tmpRange())
		require.ErrorIs(t, err, app.ErrRejected)
		require.ErrorContains(t, err, "nothing was deleted")
		require.Equal(t, app.NotApplied, app.OutcomeOf(err))
		require.Equal(t, []app.KeyRange{tmpRange()}, report.Rest)
	})
	require.Equal(t, "tmp/1=v", c.get("tmp/1"))
	c.deleteTmp(app.SkipLockScan())
	require.Empty(t, c.get("tmp/1"))
}

func TestDeleteRangeScansTheKeyspaceOnceAndInParallel(t *testing.T) {
	const regions, delay = 320, 100 * time.Millisecond
	var bounds []string
	for i := range regions - 1 {
		bounds = append(bounds, fmt.Sprintf("k%03d", i))
	}
	c := newCluster(t, bounds...)
	intercept(c.w, "client", ports.VerbScanLock, func(x *sim.Exchange) { x.Delay(delay) })
	require.Less(t, c.deleteTmp(app.Parallel(1)), regions/20*delay)
	require.Equal(t, regions+2, c.seen.count(ports.VerbScanLock), "the range's own region is scanned twice more")
}
