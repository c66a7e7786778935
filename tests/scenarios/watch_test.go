package scenarios_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// follower is a task that loops over a watch of ["a", "q").
type follower struct {
	c       *cluster
	task    *sim.Task
	cancel  context.CancelFunc
	changes []app.Change
	through ports.Timestamp
	batches int
	err     error
	// body, if not nil, runs after each batch.
	body func(*sim.Task)
}

var watched = keyRange("a", "q")

// follow starts a follower.
func (c *cluster) follow(db *app.Client, after ports.Timestamp, opts ...app.WatchOption) *follower {
	return c.followRange(db, watched, after, opts...)
}

// followRange starts a follower of another range.
func (c *cluster) followRange(
	db *app.Client, keys app.KeyRange, after ports.Timestamp, opts ...app.WatchOption,
) *follower {
	ctx, cancel := embed.Context(c.w, time.Hour)
	f := &follower{c: c, cancel: cancel, through: after}
	f.task = c.w.Go("follower", func(task *sim.Task) {
		for batch, err := range db.Watch(ctx, keys, after, opts...) {
			if f.err = err; err != nil {
				continue
			}
			for _, change := range batch.Changes {
				if change.CommitTS <= f.through || change.CommitTS > batch.Through {
					c.t.Errorf("a change at %d in the batch from %d through %d", change.CommitTS, f.through, batch.Through)
				}
			}
			f.changes, f.through, f.batches = append(f.changes, batch.Changes...), batch.Through, f.batches+1
			if f.body != nil {
				f.body(task)
			}
		}
	})
	return f
}

// catchUp waits up to d until the follower has all commits so far, and returns its changes as text.
func (f *follower) catchUp(d time.Duration) string {
	f.c.t.Helper()
	now := f.c.w.Allocated()
	f.c.awaitCondition(d, func() bool { return f.through >= now || f.err != nil }, "the watch does not catch up")
	require.NoError(f.c.t, f.err)
	return f.text()
}

// text formats each change as "key=value", or as "-key" for a delete.
func (f *follower) text() string {
	var texts []string
	for _, change := range f.changes {
		if change.Deleted {
			texts = append(texts, fmt.Sprintf("-%s", change.Key))
		} else {
			texts = append(texts, fmt.Sprintf("%s=%s", change.Key, change.Value))
		}
	}
	return strings.Join(texts, " ")
}

func (c *cluster) idle(d time.Duration) { c.w.Run(c.w.Now().Add(d), func() bool { return false }) }

// progressLog records the reports of watches.
type progressLog []app.WatchProgress

// OnWatchProgress implements [app.WatchHook].
func (l *progressLog) OnWatchProgress(_ context.Context, p app.WatchProgress) { *l = append(*l, p) }

func (l progressLog) last() app.WatchProgress { return l[len(l)-1] }

func withLog(to *strings.Builder) app.ClientOption {
	return app.WithLogger(slog.New(slog.NewTextHandler(to, nil)))
}

func TestWatchYieldsEachChangeOnceInCommitOrder(t *testing.T) {
	c := newCluster(t, "k")
	long := strings.Repeat("v", 300)
	c.put("b=before")
	after := c.now()
	c.put("m=backlog", "c="+long, "z=outside")
	f := c.follow(c.db, after)
	f.catchUp(2 * time.Second)
	fast, _ := c.client("fast", app.FastCommits())
	c.must(func(ctx context.Context) error { return update(ctx, fast, "m=1") })
	c.must(func(ctx context.Context) error { return update(ctx, fast, "b=2"+long, "m=2") })
	c.must(func(ctx context.Context) error {
		return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			_, err := tx.Lock(ctx, keyList("c"))
			require.NoError(t, err)
			return tx.Delete(b("m"))
		}, app.Pessimistic())
	})
	require.Equal(t, "c="+long+" m=backlog m=1 b=2"+long+" m=2 -m", f.catchUp(3*time.Second))
	var previous []string
	for _, change := range f.changes {
		previous = append(previous, string(change.Previous))
	}
	require.Equal(t, []string{"", "", "backlog", "before", "1", "2"}, previous)

	batches := f.batches
	c.idle(100 * time.Second) // longer than the default timeout
	require.InDelta(t, 100, f.batches-batches, 35)
}

func TestWatchResumesInAnotherClient(t *testing.T) {
	c := newCluster(t, "k")
	first := c.follow(c.db, c.now())
	c.put("b=1", "m=1")
	require.Equal(t, "b=1 m=1", first.catchUp(3*time.Second))
	c.put("b=2", "m=2")
	first.cancel()
	c.await(first.task)
	require.ErrorIs(t, first.err, context.Canceled)
	c.put("b=3")
	other, _ := c.client("other")
	require.Equal(t, "b=2 m=2 b=3", c.follow(other, first.through).catchUp(3*time.Second))
}

func TestWatchSurvivesChangesOfTheCluster(t *testing.T) {
	for name, fault := range map[string]func(c *cluster){
		"split": func(c *cluster) { require.True(t, c.w.Split(b("c"))) },
		"merge": func(c *cluster) {
			transferAllLeaders(c.w, c.leader(1))
			require.True(t, c.w.Merge(c.w.Regions()[0].ID, c.w.Regions()[1].ID))
		},
		"transfer":       func(c *cluster) { require.True(t, c.w.Transfer(c.w.Regions()[0].ID, c.leader(0)%3+1)) },
		"dead store":     func(c *cluster) { c.w.Crash(c.leader(0)) },
		"hung store":     func(c *cluster) { c.w.Hang(c.leader(0)) },
		"isolated store": func(c *cluster) { c.w.Isolate(c.leader(0)) },
		"no PD": func(c *cluster) {
			c.w.SilencePD(time.Minute)
			c.w.Split(b("c"))
			c.idle(time.Minute)
		},
		"no stores": func(c *cluster) {
			for _, s := range c.w.Stores() {
				c.w.Crash(s.ID)
			}
			c.idle(2 * time.Minute)
			c.w.Repair()
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, "k")
			db, _ := c.client("watcher")
			f := c.follow(db, c.now())
			c.put("b=1", "m=1")
			f.catchUp(3 * time.Second)
			c.put("b=2", "m=2")
			fault(c)
			c.put("b=3", "d=3", "m=3")
			require.Equal(t, "b=1 m=1 b=2 m=2 b=3 d=3 m=3", f.catchUp(20*time.Second))
		})
	}
}

func TestWatchResolvesTheLocksOfADeadClient(t *testing.T) {
	c := newCluster(t, "k")
	after := c.now()
	c.plantLocks(leftover{primary: "z", keys: []string{"b", "m"}, value: "1", ttl: time.Second, commit: true})
	c.plantLocks(leftover{primary: "c", keys: []string{"n"}, value: "2", ttl: time.Second})
	require.Equal(t, "b=1 m=1", c.follow(c.db, after).catchUp(12*time.Second))
}

// Its locks outlast their TTL, and each flush writes the same key.
func TestWatchWaitsForALongTransaction(t *testing.T) {
	c := newCluster(t)
	var log strings.Builder
	var reports progressLog
	db, _ := c.client("watcher", withLog(&log), app.WithHooks(&reports))
	f := c.follow(db, c.now())
	var tx *app.Txn
	c.must(func(ctx context.Context) (err error) {
		tx, err = c.db.Begin(context.WithoutCancel(ctx), app.Pipelined())
		return err
	})
	for _, pair := range []string{"b=1", "b=2"} {
		require.NoError(t, putPairs(tx, pair))
		c.must(tx.Flush)
		c.idle(15 * time.Second)
	}
	c.must(func(ctx context.Context) error { return update(ctx, c.db, "c=1") })
	c.idle(2 * time.Second)
	require.Empty(t, f.changes)
	require.Greater(t, reports.last().Lag, 30*time.Second)
	require.Contains(t, log.String(), "a watch waits for a running transaction")
	require.Contains(t, log.String(), fmt.Sprint("start_ts=", uint64(tx.StartTS())))
	_, err := c.commit(tx)
	require.NoError(t, err)
	require.Equal(t, "c=1 b=2", f.catchUp(3*time.Second))
}

func TestWatchPassesALockThatDeleteRangeHasRemoved(t *testing.T) {
	c := newCluster(t)
	after := c.now()
	c.plantLocks(leftover{primary: "b", value: "1", ttl: time.Hour})
	f, g := c.follow(c.db, after), c.follow(c.db, after)
	c.idle(2 * time.Second)
	c.deleteWithLocks(keyRange("b", "c"))
	c.put("d=1")
	require.Equal(t, "d=1", f.catchUp(15*time.Second))
	require.Equal(t, "d=1", g.catchUp(15*time.Second))
}

// The loser of a conflict has started at the commit timestamp of "c", so its lock there is removed without a record.
// The watch passes that lock with a registration that must not end at the empty key, or the world panics.
func TestWatchWithoutALowerBoundPassesAStaleLock(t *testing.T) {
	c := newCluster(t, "m")
	f := c.followRange(c.db, keyRange("", "r"), c.now())
	c.idle(5 * time.Second)
	c.put("c=1")
	var loser *app.Txn
	c.must(func(ctx context.Context) (err error) {
		loser, err = c.db.Begin(ctx, app.StartAt(c.w.Versions(b("c"))[0].CommitTS))
		return err
	})
	c.put("s=1")
	require.NoError(t, putPairs(loser, "a=2", "c=2", "s=2"))
	require.ErrorIs(t, errorOf(c.commit(loser)), app.ErrConflict)
	c.put("d=1")
	require.Equal(t, "c=1 d=1", f.catchUp(15*time.Second))
	c.put("c=3")
	require.Equal(t, "c=1 d=1 c=3", f.catchUp(3*time.Second))
}

func TestWatchBelowTheSafePointIsTooOld(t *testing.T) {
	c := newCluster(t)
	db, _ := c.client("watcher", app.WithSafePointCheck())
	slow := c.follow(db, c.now(), app.WatchBuffer(1<<10))
	slow.body = func(task *sim.Task) { task.Sleep(30 * time.Minute) }
	c.idle(2 * time.Second)
	for i := range 20 {
		c.put(fmt.Sprint("b=", i))
	}
	c.idle(15 * time.Minute)
	collector := c.w.Go("gc", func(*sim.Task) {
		ctx, cancel := embed.Context(c.w, time.Hour)
		defer cancel()
		require.NoError(t, errorOf(c.db.Admin().GC(ctx, 10*time.Minute)))
	})
	c.awaitCondition(10*time.Minute, collector.Done, "GC hangs")
	slow.body = nil
	late := c.follow(db, slow.through)
	c.await(late.task)
	require.ErrorIs(t, late.err, app.ErrTooOld)
	require.Empty(t, late.changes)
	c.awaitCondition(time.Hour, slow.task.Done, "the slow watch goes on")
	require.ErrorIs(t, slow.err, app.ErrTooOld)
	require.True(t, strings.HasPrefix("b=0 b=1 b=2 b=3 b=4 b=5 b=6 b=7", slow.text()), slow.text())
}

func TestSlowWatchStaysWithinItsBufferAndDelaysNoOther(t *testing.T) {
	const buffer = 2 << 10
	c := newClusterWith(t, sim.Config{FeedMemory: 8 << 10}, "k")
	var reports progressLog
	db, _ := c.client("watcher", app.WithHooks(&reports))
	after := c.now()
	slow, quick := c.follow(db, after, app.WatchBuffer(buffer)), c.follow(db, after)
	slow.body = func(task *sim.Task) { task.Sleep(20 * time.Second) }
	for i := range 50 {
		c.put(fmt.Sprintf("%c=%0100d", 'p'-i%15, i), fmt.Sprint("a=", i))
		c.idle(200 * time.Millisecond)
	}
	want := quick.catchUp(2 * time.Second)
	require.Len(t, quick.changes, 100)
	require.Equal(t, want, slow.catchUp(10*time.Minute))
	registrations := 0
	for _, p := range reports {
		if p.ID == 1 {
			require.LessOrEqual(t, p.Buffered, buffer)
		} else {
			registrations += p.Registrations
		}
	}
	require.Equal(t, 2, registrations, "the quick watch was interrupted")
}

func TestCommitThatExceedsTheWatchBufferIsTooLarge(t *testing.T) {
	c := newCluster(t, "k")
	f := c.follow(c.db, c.now(), app.WatchBuffer(1<<10))
	c.put("b=1")
	value := strings.Repeat("v", 500)
	c.put("c="+value, "m="+value)
	c.await(f.task)
	require.ErrorIs(t, f.err, app.ErrTooLarge)
	require.Equal(t, "b=1", f.text())
	resumed := c.follow(c.db, f.through)
	resumed.catchUp(3 * time.Second)
	require.Len(t, resumed.changes, 2)
	require.ErrorContains(t, f.err, fmt.Sprint(uint64(resumed.changes[0].CommitTS), " need a larger WatchBuffer"))
}

func TestWatchInAKeyspaceCoversAllItsKeys(t *testing.T) {
	w, err := sim.New(sim.Config{Chooser: sim.Boring{}, API: sim.APIV2, Keyspaces: testKeyspaces()})
	require.NoError(t, err)
	defer w.Close()
	c := &cluster{t: t, w: w}
	var got []string
	c.must(func(ctx context.Context) error {
		db, _ := c.client("app", app.WithKeyspace("app"))
		other, _ := c.client("other", app.WithKeyspace("other"))
		require.NoError(t, update(ctx, other, "a=other"))
		require.NoError(t, db.Raw().Put(ctx, b("k"), b("raw")))
		require.NoError(t, update(ctx, db, "receipt=1", "\xff=2"))
		for batch, err := range db.Watch(ctx, app.KeyRange{}, 0) {
			for _, change := range batch.Changes {
				got = append(got, fmt.Sprintf("%s=%s", change.Key, change.Value))
			}
			if err != nil || len(got) > 0 {
				return err
			}
		}
		return nil
	})
	require.Equal(t, []string{"receipt=1", "\xff=2"}, got)
}

func TestWatchRefusesBadInput(t *testing.T) {
	c := newClusterWith(t, sim.Config{}, "k")
	now := c.now()
	raw, _ := c.client("raw")
	c.must(func(ctx context.Context) error { return raw.Raw().Put(ctx, b("p"), b("1")) })
	for name, bad := range map[string]struct {
		db       *app.Client
		r        app.KeyRange
		after    ports.Timestamp
		argument string
	}{
		"reversed":   {c.db, keyRange("b", "a"), now, "range"},
		"r":          {c.db, app.KeyRange{}, now, "range"},
		"future":     {c.db, keyRange("a", "b"), now + 1<<40, "timestamp"},
		"newest":     {c.db, keyRange("a", "b"), ports.MaxTimestamp, "timestamp"},
		"raw client": {raw, keyRange("a", "b"), now, "client"},
		"raw keys":   {c.db, keyRange("m", "n"), now, "range"},
	} {
		c.seen = nil
		c.do(func(ctx context.Context) {
			for _, err := range []error{
				loopError(bad.db.Watch(ctx, bad.r, bad.after, nil)), errorOf(bad.db.WaitForChange(ctx, bad.r, bad.after)),
			} {
				var e *app.Error
				require.ErrorAs(t, err, &e, name)
				require.Equal(t, app.ErrMisuse, e.Code, name)
				require.Equal(t, bad.argument, e.Argument, name)
			}
		})
		require.Equal(t, name == "raw keys", len(c.seen) > 0, name)
	}
	c.do(func(ctx context.Context) {
		require.ErrorIs(t, loopError(c.db.Watch(ctx, watched, now, app.WatchBuffer(0))), app.ErrMisuse)
	})
}

func TestWaitForChangeReturnsWithTheCommit(t *testing.T) {
	c := newCluster(t, "k")
	c.put("b=before")
	after := c.now()
	var found ports.Timestamp
	wait := func(ctx context.Context) (err error) {
		found, err = c.db.WaitForChange(ctx, watched, after)
		return err
	}
	waiter := c.start(func(ctx context.Context) { require.NoError(t, wait(ctx)) })
	c.put("z=outside")
	c.idle(50*time.Second + 100*time.Millisecond)
	require.False(t, waiter.Done())
	commit, err := c.commit(c.begin(c.db, "m=1"))
	require.NoError(t, err)
	c.awaitCondition(20*time.Millisecond, waiter.Done, "the call waits for a resolved timestamp")
	require.Equal(t, commit.TS, found)

	found = 0
	require.Less(t, c.must(wait), 100*time.Millisecond, "an earlier change")
	require.Equal(t, commit.TS, found)
	after = commit.TS
	c.do(func(ctx context.Context) { require.ErrorIs(t, wait(ctx), context.DeadlineExceeded) })
}

func TestWatchReportsItsProgressToHooks(t *testing.T) {
	c := newCluster(t, "k")
	var reports progressLog
	db, _ := c.client("watcher", app.WithHooks(&reports))
	f := c.follow(db, c.now())
	c.put("b=1", "m=1")
	c.idle(10 * time.Second)
	require.InDelta(t, 10, len(reports), 1)
	require.Less(t, reports.last().Lag, 2*time.Second)
	require.Equal(t, 2, reports.last().Regions)
	f.cancel()
	c.await(f.task)
	require.Equal(t, len(reports)-1, slices.IndexFunc(reports, func(p app.WatchProgress) bool { return p.Ended }))
	require.Equal(t, f.through, reports.last().Through)
	changes := 0
	for _, p := range reports {
		changes += p.Changes
	}
	require.Equal(t, 2, changes)
}

// The bubble fails the test if a goroutine remains.
func TestWatchEndsWithItsLoopItsContextAndItsClient(t *testing.T) {
	ends := map[string]func(db *tikvx.Client, cancel func()) (goOn bool, want error){
		"break": func(*tikvx.Client, func()) (bool, error) { return false, nil },
		"cancel": func(_ *tikvx.Client, cancel func()) (bool, error) {
			cancel()
			return true, context.Canceled
		},
		"close in the body": func(db *tikvx.Client, _ func()) (bool, error) {
			require.NoError(t, db.Close(context.Background()))
			return true, tikvx.ErrClosed
		},
		"close while waiting": func(db *tikvx.Client, _ func()) (bool, error) {
			time.AfterFunc(time.Millisecond, func() { require.NoError(t, db.Close(context.Background())) })
			return true, tikvx.ErrClosed
		},
	}
	for name, end := range ends {
		synctest.Test(t, func(t *testing.T) {
			reports := make(progressChannel, 100)
			db, _, err := embed.Open(sim.Config{}, app.WithHooks(reports))
			require.NoError(t, err)
			defer db.Close(t.Context())
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var ended time.Time
			var want error
			for _, err = range db.Watch(ctx, watched, 0) {
				if err == nil {
					goOn := false
					ended = time.Now()
					if goOn, want = end(db, cancel); !goOn {
						break
					}
				}
			}
			require.ErrorIs(t, err, want, name)
			for !(<-reports).Ended {
			}
			require.Less(t, time.Since(ended), 10*time.Millisecond, name)
			synctest.Wait()
		})
	}
}

// progressChannel passes the reports of watches to another goroutine.
type progressChannel chan app.WatchProgress

// OnWatchProgress implements [app.WatchHook].
func (c progressChannel) OnWatchProgress(_ context.Context, p app.WatchProgress) { c <- p }

// brokenFeeds is a network that panics when a feed is opened.
type brokenFeeds struct{ ports.Network }

// OpenFeed implements [ports.Feeder].
func (brokenFeeds) OpenFeed(ports.Endpoint) ports.Feed { panic("a defect") }

func TestWatchFailsOnANetworkWithoutWorkingFeeds(t *testing.T) {
	for want, network := range map[app.Code]func(ports.Network) ports.Network{
		app.ErrUnsupported: func(n ports.Network) ports.Network { return struct{ ports.Network }{n} },
		app.ErrInternal:    func(n ports.Network) ports.Network { return brokenFeeds{n} },
	} {
		runOnWall(t, sim.Config{}, func(t *testing.T, wall *sim.Wall, _ *tikvx.Client) {
			process := wall.Client("other")
			db, err := app.New(app.Ports{
				Network: network(process), Oracle: process, Placement: process, Timers: process, Close: process.Close,
			})
			require.NoError(t, err)
			defer db.Close(t.Context())
			require.ErrorIs(t, loopError(db.Watch(t.Context(), watched, 0)), want)
			require.ErrorIs(t, errorOf(db.WaitForChange(t.Context(), watched, 0)), want)
		})
	}
}

// TiKV 8.5.7 behaves in this way, in the live feed and in the initial scan.
func TestWatchMissesLargeTxnSources(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("z=outside")
	start := c.w.Allocated()
	live := c.follow(c.db, start)
	require.Empty(t, live.catchUp(time.Minute))
	for _, id := range []uint64{1, 256, 255, 1 << 40} {
		c.must(func(ctx context.Context) error {
			return c.db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
				return putPairs(tx, fmt.Sprint("a=", id))
			}, app.TxnSource(id))
		})
	}
	for _, f := range []*follower{live, c.follow(c.db, start)} {
		require.Equal(t, "a=1 a=255", f.catchUp(time.Minute))
		f.cancel()
	}
}
