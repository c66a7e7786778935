package scenarios_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The keys are written in any order and twice, and need several requests in each region.
func TestOnlyThePrimaryOfAnAsyncCommitListsTheSecondaries(t *testing.T) {
	t.Parallel()
	for _, keys := range [][]string{{"a", "z"}, {"a", "b", "h", "i", "u"}, {"i", "a", "z", "u", "b"}} {
		c := newCluster(t, "h", "o", "u")
		db, _ := c.client("writer", app.FastCommits())
		intercept(c.w, "writer", ports.VerbCommit, func(x *sim.Exchange) { x.Drop() })
		tx := c.begin(db)
		for _, k := range slices.Concat(keys, keys) {
			require.NoError(t, tx.Put(b(k), b(strings.Repeat("v", 100))))
		}
		commit, err := c.commit(tx)
		require.NoError(t, err)
		require.Equal(t, app.AsyncCommit, commit.Mode)
		require.Equal(t, len(keys), c.seen.count(ports.VerbPrewrite))

		locks := c.w.Locks()
		require.Len(t, locks, len(keys))
		require.ElementsMatch(t, keyList(slices.Sorted(slices.Values(keys))[1:]...), locks[0].Secondaries)
		for _, l := range locks[1:] {
			require.True(t, l.UseAsyncCommit)
			require.Equal(t, "a", string(l.Primary))
			require.Empty(t, l.Secondaries)
		}
	}
}

// The region cache has both keys in one region, so the commit first tries one phase.
func TestOnePhaseCommitBecomesAsyncAfterASplit(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.db, _ = c.client("fast", app.FastCommits())
	c.put("a=old", "z=old")
	require.True(t, c.w.Split(regionKey("m")))
	commit, err := c.commit(c.begin(c.db, "a=new", "z=new"))
	require.NoError(t, err)
	require.Equal(t, app.AsyncCommit, commit.Mode)
	require.Equal(t, "a=old z=old", c.getAt(commit.TS-1, "a", "z"))
	require.Equal(t, "a=new z=new", c.getAt(commit.TS, "a", "z"))
}

// The read happens after the writer has begun. Only the store's max_ts puts a causal commit above that read.
func TestFastCommitsKeepEarlierReadsRepeatable(t *testing.T) {
	t.Parallel()
	for mode, bounds := range splitsByMode {
		for _, kind := range bothKinds {
			c := newCluster(t, bounds...)
			c.db, _ = c.client("fast", app.FastCommits())
			c.put("a=old", "z=old")
			var read ports.Timestamp
			c.inTxn(func(ctx context.Context, tx *app.Txn) {
				require.NoError(t, errors.Join(lock(ctx, tx, "a", "z"), putPairs(tx, "a=new", "z=new")))
				reader, err := c.db.Snapshot(ctx)
				require.NoError(t, err)
				require.Equal(t, "old", valueText(ctx, reader, "a"))
				commit, err := tx.Commit(ctx)
				require.NoError(t, err)
				require.Equal(t, mode, commit.Mode)
				read = reader.TS()
			}, kind, app.CausalConsistency())
			require.Equal(t, "a=old z=old", c.getAt(read, "a", "z"))
			require.Equal(t, "a=new z=new", c.get("a", "z"))
		}
	}
}

func TestCommitRepeatsARequestWithAnUndeterminedResult(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		mode app.CommitMode
		verb ports.Verb
	}{
		{app.OnePhase, ports.VerbPrewrite}, {app.AsyncCommit, ports.VerbPrewrite},
		{app.TwoPhase, ports.VerbPrewrite}, {app.TwoPhase, ports.VerbCommit},
	} {
		c := newCluster(t, splitsByMode[tt.mode]...)
		if tt.mode != app.TwoPhase {
			c.db, _ = c.client("fast", app.FastCommits())
		}
		requests := 0
		c.w.Intercept(tt.verb, func(x *sim.Exchange) {
			if requests++; requests == 1 {
				x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultUndeterminedResult})
			}
		})
		commit, err := c.commit(c.begin(c.db, "a=1", "z=1"))
		require.NoError(t, err)
		require.Equal(t, tt.mode, commit.Mode)
		require.Greater(t, requests, 1)
		require.Equal(t, "a=1 z=1", c.get("a", "z"))
	}
}

// The stores apply the prewrites, but none of their replies reaches the writer.
func TestFastCommitWithoutRepliesIsUnknownButVisible(t *testing.T) {
	t.Parallel()
	for _, bounds := range splitsByMode {
		c := newCluster(t, bounds...)
		require.NoError(t, c.w.Script("lose-reply client=writer times=1000"))
		db, process := c.client("writer", app.FastCommits(), app.WithDefaultTimeout(5*time.Second))
		tx := c.begin(db, "a=1", "z=1")
		var err error
		c.do(func(context.Context) { _, err = tx.Commit(context.Background()) })
		require.Equal(t, app.Unknown, app.OutcomeOf(err))
		c.must(tx.Rollback)
		process.Crash()
		require.Equal(t, "a=1 z=1", c.get("a", "z"))
	}
}

// All keys are prewritten, but at least one lock is no async commit lock. Only the primary's commit could have
// committed the transaction, and the writer crashes before that.
func TestReadsRollBackAnAsyncCommitThatFellBack(t *testing.T) {
	t.Parallel()
	for _, fellBack := range []string{"a", "z", "az"} {
		for _, keys := range [][]string{{"a", "z"}, {"z", "a"}} {
			c := newCluster(t, "m")
			c.put("a=old", "z=old")
			db, process := c.client("writer", app.FastCommits())
			intercept(c.w, "writer", ports.VerbPrewrite, func(x *sim.Exchange) {
				if r := x.Request.(*ports.PrewriteRequest); strings.Contains(fellBack, string(r.Mutations[0].Key)) {
					r.MaxCommitTS = 1
				}
			})
			intercept(c.w, "writer", ports.VerbCommit, func(x *sim.Exchange) { x.Drop() })
			tx := c.begin(db, "a=new", "z=new")
			c.start(func(ctx context.Context) { _, _ = tx.Commit(ctx) })
			c.awaitCondition(time.Second, func() bool { return len(c.w.Locks()) == 2 }, "both keys are prewritten")
			process.Crash()
			for _, l := range c.w.Locks() {
				require.Equal(t, !strings.Contains(fellBack, string(l.Key)), l.UseAsyncCommit)
			}
			c.w.Run(c.w.Now().Add(5*time.Second), nil) // the locks expire
			require.Equal(t, keys[0]+"=old "+keys[1]+"=old", c.get(keys...), fellBack)
			c.awaitUnlocked(time.Second)
		}
	}
}

// A status check raises the store's max_ts. A prewrite that arrives later then exceeds its max_commit_ts.
func TestStatusCheckMakesALatePrewriteFallBack(t *testing.T) {
	t.Parallel()
	for checked, want := range map[bool]app.CommitMode{false: app.AsyncCommit, true: app.TwoPhase} {
		c := newCluster(t, "m")
		transferAllLeaders(c.w, 1)
		c.put("a=old", "z=old")
		db, _ := c.client("writer", app.FastCommits())
		intercept(c.w, "writer", ports.VerbPrewrite, func(x *sim.Exchange) {
			if r := x.Request.(*ports.PrewriteRequest); string(r.Mutations[0].Key) == "z" {
				r.MaxCommitTS = r.MinCommitTS
				x.Delay(500 * time.Millisecond)
			}
		})
		tx := c.begin(db, "a=new", "z=new")
		var commit app.Commit
		var err error
		task := c.start(func(ctx context.Context) { commit, err = tx.Commit(ctx) })
		c.awaitCondition(time.Second, func() bool { return len(c.w.Locks()) == 1 }, "the primary is prewritten")
		if checked {
			status, err := c.status(tx.StartTS(), "a")
			require.NoError(t, err)
			require.Equal(t, app.Unknown, status.Outcome)
		}
		c.await(task)
		require.NoError(t, err)
		require.Equal(t, want, commit.Mode)
	}
}

// The locks of an async commit cannot be resolved before they expire, also by a writer that holds a pessimistic lock.
func TestLockHolderWaitsForAnAsyncCommitLockOnAnotherKey(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.plantAsyncLocks(time.Second, "left", "k")
	c.must(func(ctx context.Context) error {
		return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			return errors.Join(lock(ctx, tx, "own"), putPairs(tx, "k=mine"))
		}, app.Pessimistic())
	})
	require.Equal(t, "k=mine", c.get("k"))
	require.Len(t, c.w.Versions(b("k")), 2, "the async commit is committed, too")
}

// No request for lock resolution arrives, so each read meets a lock.
func TestStatusOfAnAsyncCommitIsCached(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.plantAsyncLocks(time.Millisecond, "new", "a", "z")
	c.w.Run(c.w.Now().Add(100*time.Millisecond), nil)
	c.w.Intercept(ports.VerbResolveLock, func(x *sim.Exchange) { x.Drop() })
	for range 3 {
		require.Equal(t, "z=new a=new", c.get("z", "a"))
	}
	require.Len(t, c.w.Locks(), 2)
	require.Equal(t, 1, c.seen.count(ports.VerbCheckTxnStatus))
	require.Equal(t, 1, c.seen.count(ports.VerbCheckSecondaryLocks))
}

// backgroundFunc is a [ports.BackgroundHook].
type backgroundFunc func(ports.Background)

func (f backgroundFunc) OnBackground(_ context.Context, job ports.Background) { f(job) }

func TestHookIsToldWhenTheSecondariesAreCommitted(t *testing.T) {
	t.Parallel()
	for mode, opts := range map[app.CommitMode][]app.ClientOption{
		app.TwoPhase: nil, app.AsyncCommit: {app.FastCommits()},
	} {
		c := newCluster(t, "m")
		var locksLeft []int
		db, _ := c.client("writer", append(opts, app.WithHooks(backgroundFunc(func(job ports.Background) {
			if job.Job == "finish commit" && job.Err == nil {
				locksLeft = append(locksLeft, len(c.w.Locks()))
			}
		})))...)
		commit, err := c.commit(c.begin(db, "a=1", "z=1"))
		require.NoError(t, err)
		require.Equal(t, mode, commit.Mode)
		require.Empty(t, locksLeft)
		c.w.Run(c.w.Now().Add(time.Second), nil)
		require.Equal(t, []int{0}, locksLeft)
	}
}
