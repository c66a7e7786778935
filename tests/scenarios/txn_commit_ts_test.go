package scenarios_test

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// CheckCommitTS is called with the commit_ts, even if the client could use one-phase commit. If it returns false or
// panics, the transaction is rolled back and the client remains usable.
func TestCheckCommitTSCanAbortTheCommit(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, _ := c.client("fast", app.FastCommits())
	for _, opts := range [][]app.TxnOption{nil, {app.Pessimistic()}} {
		var asked ports.Timestamp
		update := func(ok func(ports.Timestamp) bool) (commit app.Commit, err error) {
			c.do(func(ctx context.Context) {
				defer func() {
					if what := recover(); what != nil {
						require.Equal(t, "no", what)
					}
				}()
				err = db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					_, err := tx.Lock(ctx, keyList("k"))
					require.NoError(t, err)
					return putPairs(tx, "k=1")
				}, append(opts, app.ReportCommit(&commit), app.CheckCommitTS(func(ts ports.Timestamp) bool {
					asked = ts
					return ok(ts)
				}))...)
			})
			c.awaitUnlocked(time.Second)
			return commit, err
		}
		_, err := update(func(ports.Timestamp) bool { return false })
		require.ErrorIs(t, err, app.ErrAssertion)
		require.Equal(t, app.Aborted, app.OutcomeOf(err))
		commit, err := update(func(ports.Timestamp) bool { panic("no") })
		require.NoError(t, err)
		require.Zero(t, commit)
		require.Empty(t, c.get("k"))
		commit, err = update(func(ports.Timestamp) bool { return true })
		require.NoError(t, err)
		require.Equal(t, app.Commit{TS: asked, Mode: app.TwoPhase}, commit)
		c.must(func(ctx context.Context) error {
			return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Delete([]byte("k")) })
		})
	}
	c.must(db.Close)
}

// A commit needs a new commit_ts after its context was cancelled, so CheckCommitTS can no longer be called. The
// transaction is rolled back, and Close does not wait for it.
func TestCancelledCommitThatNeedsANewCheckIsRolledBack(t *testing.T) {
	t.Parallel()
	for _, after := range []time.Duration{20, 50, 80, 100, 200} {
		runTask(t, sim.Config{Chooser: sim.Boring{}}, func(_ context.Context, db *app.Client, task *sim.Task, w *sim.World) {
			ctx, cancel := embed.Context(w, 40*time.Second)
			defer cancel()
			tx, err := db.Begin(ctx, app.CheckCommitTS(func(ports.Timestamp) bool {
				w.Go("reader", func(*sim.Task) { // pushes min_commit_ts
					s, err := db.Snapshot(context.Background())
					require.NoError(t, err)
					_ = valueText(context.Background(), s, "a")
				})
				task.Sleep(10 * time.Millisecond)
				w.After(w.Now().Add(after*time.Microsecond), cancel) // while the Commit request is in flight
				return true
			}))
			require.NoError(t, err)
			require.NoError(t, tx.Put([]byte("a"), []byte("1")))
			_, _ = tx.Commit(ctx)
			task.Sleep(time.Minute)
			require.Empty(t, w.Locks())
			closing, stop := embed.Context(w, time.Second)
			defer stop()
			require.NoError(t, db.Close(closing))
		})
	}
}

// With StartAt a transaction reads at the given timestamp, and later writes are conflicts. No second transaction of the
// client can use the same start_ts.
func TestStartAtSetsTheStartTS(t *testing.T) {
	t.Parallel()
	for _, opts := range [][]app.TxnOption{nil, {app.Pessimistic()}} {
		c := newCluster(t)
		c.put("a=old", "b=old")
		drawn := c.now()
		c.put("a=new")
		var first, second error
		c.do(func(ctx context.Context) {
			tx, err := c.db.Begin(ctx, append(opts, app.StartAt(drawn))...)
			require.NoError(t, err)
			require.Equal(t, drawn, tx.StartTS())
			value, err := tx.Get(ctx, []byte("a"))
			require.NoError(t, err)
			require.Equal(t, "old", string(value))
			require.NoError(t, putPairs(tx, "a=mine"))
			_, first = tx.Commit(ctx)
			_, second = c.db.Begin(ctx, app.StartAt(drawn))
		})
		require.ErrorIs(t, first, app.ErrConflict)
		require.ErrorIs(t, second, app.ErrMisuse)
		require.ErrorContains(t, second, "StartAt")
	}
}

// After a conflict at the StartAt timestamp, Update retries with the current timestamp.
func TestUpdateUsesStartAtOnlyForTheFirstAttempt(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	drawn := c.now()
	c.put("a=1")
	var starts []ports.Timestamp
	c.must(func(ctx context.Context) error {
		return c.db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
			starts = append(starts, tx.StartTS())
			return putPairs(tx, "a=2")
		}, app.StartAt(drawn))
	})
	require.Len(t, starts, 2)
	require.Equal(t, drawn, starts[0])
	require.Greater(t, starts[1], drawn)
}

// Invalid timestamps, and the start_ts of another transaction of the client, are rejected before any request to a
// store.
func TestInvalidTransactionTimestampsAreMisuse(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	own := c.begin(c.db).StartTS()
	future := ports.ComposeTimestamp(own.Physical()+3_600_000, 0)
	before := len(c.seen)
	c.do(func(ctx context.Context) {
		for name, o := range map[string]app.TxnOption{
			"none": app.StartAt(0), "greatest": app.StartAt(ports.MaxTimestamp), "no timestamp": app.StartAt(1 << 63),
			"future": app.StartAt(future), "of another transaction": app.StartAt(own),
			"after the greatest": app.CommitAfter(ports.MaxTimestamp),
		} {
			_, err := c.db.Begin(ctx, o)
			require.ErrorIs(t, err, app.ErrMisuse, name)
		}
	})
	require.Len(t, c.seen, before)
}

// In every commit mode, a commit with CommitAfter waits until PD has passed the timestamp, and holds no locks
// meanwhile.
func TestCommitAfterWaitsForPDWithoutLocks(t *testing.T) {
	t.Parallel()
	for mode, opts := range map[app.CommitMode][]app.TxnOption{
		app.OnePhase: {app.CausalConsistency()}, app.TwoPhase: {app.TwoPhaseOnly()},
	} {
		c := newCluster(t)
		db, _ := c.client("fast", app.FastCommits())
		now := c.now()
		late := ports.ComposeTimestamp(now.Physical()+700, 5)
		var commit app.Commit
		var locks int
		c.w.After(c.w.Now().Add(300*time.Millisecond), func() { locks = len(c.w.Locks()) })
		took := c.must(func(ctx context.Context) error {
			return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				return putPairs(tx, "a=1")
			}, append(opts, app.CommitAfter(late), app.ReportCommit(&commit))...)
		})
		require.Equal(t, mode, commit.Mode)
		require.Greater(t, commit.TS, late)
		require.InDelta(t, 0.9, took.Seconds(), 0.4)
		require.Zero(t, locks)

		took = c.do(func(ctx context.Context) {
			tx, err := db.Begin(ctx, app.CommitAfter(ports.ComposeTimestamp(now.Physical()+3_600_000, 0)))
			require.NoError(t, err)
			require.NoError(t, putPairs(tx, "a=2"))
			_, err = tx.Commit(ctx)
			require.ErrorIs(t, err, app.ErrUnavailable)
			require.ErrorContains(t, err, "a timestamp as late as the commit needs")
			require.Equal(t, app.Aborted, app.OutcomeOf(err))
		})
		require.Less(t, took, time.Second)
	}
}

var someKeys = rapid.SliceOfN(rapid.SampledFrom([]string{"a", "b", "y", "z"}), 1, 3)

// With any options, commit_ts is above start_ts and the CommitAfter timestamp, and not above later timestamps from PD.
func TestCommitTSIsOrderedWithAnyOptions(t *testing.T) {
	t.Parallel()
	options := rapid.SampledFrom([]app.TxnOption{app.CausalConsistency(), app.Pessimistic(), app.TwoPhaseOnly()})
	rapid.Check(t, func(r *rapid.T) {
		c := newCluster(t, "m")
		db, _ := c.client("fast", app.FastCommits())
		start, keys := c.now(), someKeys.Draw(r, "keys")
		after := ports.ComposeTimestamp(start.Physical()+rapid.Int64Range(-10, 500).Draw(r, "after"), 0)
		var commit app.Commit
		opts := append(rapid.SliceOfN(options, 0, 2).Draw(r, "options"), app.CommitAfter(after), app.ReportCommit(&commit))
		for i := range keys {
			keys[i] += "=v"
		}
		c.must(func(ctx context.Context) error {
			return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return putPairs(tx, keys...) }, opts...)
		})
		require.Greater(r, commit.TS, max(start, after))
		require.LessOrEqual(r, commit.TS, c.now())
	})
}

// Whichever Lock calls of several transactions fail, each lock names a primary that its transaction has locked.
func TestEachLockNamesALockedPrimary(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(r *rapid.T) {
		c := newCluster(t, "m")
		db, _ := c.client("locker", app.WithTxnDefaults(app.Pessimistic()))
		txns := []*app.Txn{c.begin(db), c.begin(db), c.begin(db)}
		for range 6 {
			tx, keys := txns[rapid.IntRange(0, 2).Draw(r, "transaction")], keyList(someKeys.Draw(r, "keys")...)
			c.do(func(ctx context.Context) { _, _ = tx.Lock(ctx, keys, app.NoWait()) })
			c.w.Run(c.w.Now().Add(100*time.Millisecond), nil)
			locks := c.w.Locks()
			for _, l := range locks {
				require.True(r, slices.ContainsFunc(locks, func(p ports.Lock) bool {
					return p.StartTS == l.StartTS && bytes.Equal(p.Key, l.Primary)
				}), "%+v", l)
			}
		}
	})
}
