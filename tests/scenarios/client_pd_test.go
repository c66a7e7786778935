package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// onRegionQuery calls f for each region query of a client.
func onRegionQuery(w *sim.World, client string, f func(*sim.PDExchange)) (remove func()) {
	return w.InterceptPD(func(x *sim.PDExchange) {
		if q := x.Query; x.Client == client && q != nil && q.Kind != ports.QueryStore && q.Kind != ports.QueryStores {
			f(x)
		}
	})
}

// numberedKeys returns the keys "k00", "k01" and so on.
func numberedKeys(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("k%02d", i))
	}
	return keys
}

// smallPages makes a preload fetch four regions with each query.
func smallPages() app.ClientOption {
	k := sm.DefaultKnobs()
	k.RegionsPerLoad = 1
	return app.WithKnobs(k)
}

func TestAbsurdPDOptionsAreRejected(t *testing.T) {
	t.Parallel()
	w := newCluster(t).w
	for i, o := range []app.ClientOption{
		app.WithPD(app.PDOptions{Timeout: -1}), app.WithPD(app.PDOptions{Timeout: 3}),
		app.WithPD(app.PDOptions{Timeout: math.MaxInt64}), app.WithPD(app.PDOptions{BatchWait: -1}),
		app.WithPD(app.PDOptions{BatchWait: time.Second}), app.WithPD(app.PDOptions{ClockInterval: 2}),
		app.WithPD(app.PDOptions{ClockInterval: time.Hour}), app.WithPD(app.PDOptions{BreakAt: 50}),
		app.WithPD(app.PDOptions{BreakAt: -0.5}), app.WithPD(app.PDOptions{BreakAt: math.NaN()}),
		app.WithPreload(keyRange("b", "a"), 0), app.WithPreload(app.KeyRange{}, 60), app.WithPreload(app.KeyRange{}, -1),
	} {
		_, _, err := embed.Tasks(w, fmt.Sprint(i), 1, o)
		require.ErrorIs(t, err, app.ErrMisuse, i)
	}
}

func TestPDTimeoutLetsASlowPDRespond(t *testing.T) {
	t.Parallel()
	for timeout, want := range map[time.Duration]error{0: app.ErrUnavailable, 6 * time.Second: app.ErrNotFound} {
		runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
			onRegionQuery(w, "client", func(x *sim.PDExchange) { x.Delay(5 * time.Second) })
			short, cancel := embed.Context(w, 20*time.Second)
			defer cancel()
			_, err := db.SnapshotAt(ports.MaxTimestamp).Get(short, b("k"))
			require.ErrorIs(t, err, want)
		}, app.WithPD(app.PDOptions{Timeout: timeout}))
	}
}

func TestClockIntervalBoundsTheAgeOfTheNewestTimestamp(t *testing.T) {
	t.Parallel()
	for _, interval := range []time.Duration{100 * time.Millisecond, 10 * time.Second} {
		runTask(t, sim.Config{}, func(_ context.Context, db *app.Client, task *sim.Task, _ *sim.World) {
			var oldest time.Duration
			for range 50 {
				task.Sleep(interval / 10)
				oldest = max(oldest, db.Health().Age)
			}
			require.InEpsilon(t, interval, oldest, 0.15)
		}, app.WithPD(app.PDOptions{ClockInterval: interval}))
	}
}

// An idle client's newest timestamp plus its age is PD's time, apart from the network's latency.
func TestHealthEstimatesTheCurrentTimestamp(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{}, func(ctx context.Context, db *app.Client, task *sim.Task, _ *sim.World) {
		for _, idle := range []time.Duration{time.Second, 7 * time.Second, time.Minute} {
			task.Sleep(idle)
			h := db.Health()
			now, err := db.Timestamp(ctx)
			require.NoError(t, err)
			require.WithinDuration(t, now.Time(), h.Timestamp.Time().Add(h.Age), 100*time.Millisecond)
		}
	})
}

// While the breaker is open, cached regions are served, and the error of other calls names the breaker.
func TestCircuitBreakerSparesAFailingPD(t *testing.T) {
	t.Parallel()
	keys := numberedKeys(20)
	c := newCluster(t, keys...)
	db, _ := c.client("careful", app.WithPD(app.PDOptions{BreakAt: 0.5}))
	get := func(key string) (err error) {
		c.do(func(context.Context) {
			ctx, cancel := embed.Context(c.w, 25*time.Second)
			defer cancel()
			_, err = db.SnapshotAt(ports.MaxTimestamp).Get(ctx, b(key))
		})
		return err
	}
	require.ErrorIs(t, get(keys[0]), app.ErrNotFound)
	queries := 0
	heal := onRegionQuery(c.w, "careful", func(x *sim.PDExchange) {
		queries++
		x.Fail(ports.CauseConnection)
	})
	for _, k := range keys[2:] {
		c.start(func(ctx context.Context) { _, _ = db.SnapshotAt(ports.MaxTimestamp).Get(ctx, b(k)) })
	}
	require.ErrorContains(t, get(keys[1]), "circuit breaker")
	require.LessOrEqual(t, queries, 20, "ten queries open the breaker, eight may be in flight, and two are trials")
	require.Contains(t, db.Health().PD, "circuit breaker")
	require.ErrorIs(t, get(keys[0]), app.ErrNotFound)
	heal()
	require.ErrorIs(t, get(keys[1]), app.ErrNotFound)
	require.Empty(t, db.Health().PD)
}

func TestPreloadedRegionsNeedNoQueries(t *testing.T) {
	t.Parallel()
	keys := numberedKeys(20)
	for _, raw := range []bool{false, true} {
		c := newClusterWith(t, sim.Config{RawKeys: raw}, keys...)
		c.w.RestartPD(time.Second) // the preload must retry
		db, _ := c.client("warm", smallPages(), app.WithPreload(keyRange("k05/", "k14/"), 0))
		c.w.Run(c.w.Now().Add(5*time.Second), nil)
		require.Len(t, db.CachedRegions(100), 10)
		queries := 0
		onRegionQuery(c.w, "warm", func(*sim.PDExchange) { queries++ })
		for _, k := range keys[5:15] {
			c.do(func(ctx context.Context) {
				get := db.SnapshotAt(ports.MaxTimestamp).Get
				if raw {
					get = db.Raw().Get
				}
				require.ErrorIs(t, errorOf(get(ctx, b(k+"/"))), app.ErrNotFound)
			})
		}
		c.w.Run(c.w.Now().Add(30*time.Minute), nil)
		require.Zero(t, queries)
		require.Empty(t, db.CachedRegions(100), "unused regions expire if the preload is not repeated")
	}
}

func TestRepeatedPreloadKeepsUnusedRegionsAndFindsNewOnes(t *testing.T) {
	t.Parallel()
	c := newCluster(t, numberedKeys(9)...)
	db, _ := c.client("warm", smallPages(), app.WithPreload(app.KeyRange{}, 9*time.Minute))
	for range 200 {
		c.w.Run(c.w.Now().Add(10*time.Second), nil)
		require.Len(t, db.CachedRegions(100), 10)
	}
	require.True(t, c.w.Split(regionKey("z")))
	c.w.Run(c.w.Now().Add(10*time.Minute), nil)
	require.Len(t, db.CachedRegions(100), 11)
}

func TestPreloadCoversBothKindsOfKeysOfOneKeyspace(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, sim.Config{API: sim.APIV2, Keyspaces: testKeyspaces()})
	db, _ := c.client("warm", app.WithKeyspace("app"), app.WithPreload(app.KeyRange{}, 0))
	c.w.Run(c.w.Now().Add(time.Second), nil)
	require.Len(t, db.CachedRegions(100), 2)
	onRegionQuery(c.w, "warm", func(x *sim.PDExchange) { t.Errorf("query for %q", x.Query.Key) })
	c.must(func(ctx context.Context) error {
		return errors.Join(put(ctx, db, "k", "v"), db.Raw().Put(ctx, b("k"), b("v")))
	})
}

// A follower's response arrives after the cache has learnt of a split. The outdated region is not used, and the lookup
// continues at the leader.
func TestLateResponseOfAFollowerDoesNotReplaceNewerRegions(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("y=1", "z=2")
	db, _ := c.client("reader")
	c.w.LagPD(ports.Forever)
	require.True(t, c.w.Split(regionKey("z")))
	c.w.Run(c.w.Now().Add(time.Second), nil)
	var fresh []bool
	onRegionQuery(c.w, "reader", func(x *sim.PDExchange) {
		switch fresh = append(fresh, x.Query.Fresh); len(fresh) {
		case 1:
			x.Delay(time.Second)
		case 2:
			x.Query.Fresh = true // another follower, which is up to date
		}
	})
	read := func(key, want string) *sim.Task {
		return c.start(func(ctx context.Context) {
			require.Equal(t, want, valueText(ctx, db.SnapshotAt(ports.MaxTimestamp), key))
		})
	}
	c.seen = nil
	c.await(read("z", "2"), read("y", "1"))
	require.Equal(t, []bool{false, false, true}, fresh)
	require.Equal(t, 2, c.seen.count(ports.VerbGet), "no request goes to the outdated region")
}

// PD's followers never catch up while regions split, merge and move, and a preload keeps fetching their outdated
// regions. No increment is lost or read from the wrong region, and all callers finish.
func TestCallsAreRightWithLaggingFollowersUnderFaults(t *testing.T) {
	t.Parallel()
	monitor := smtest.NewMonitor(t)
	keys := numberedKeys(6)
	for seed := range uint64(6) {
		runSeed(t, sim.Config{Faults: sim.AllFaults, Splits: keyList(keys...)}, seed, func(w *simtest.World, _ *app.Client) {
			w.Do(func(s *sim.World) {
				onRegionQuery(s, "follower", func(*sim.PDExchange) { s.LagPD(ports.Forever) })
			})
			db := w.Client("follower", smallPages(), app.WithVisitor(monitor), app.WithPreload(app.KeyRange{}, time.Second),
				app.WithPD(app.PDOptions{Followers: true, BreakAt: 0.3}))
			for _, k := range keys {
				w.Go(k, func(ctx context.Context) error { return countUp(ctx, w, db, k, 8) })
			}
			w.WaitFor(simtest.Turmoil, 5*time.Minute)
		})
	}
}

// countUp increments a key that no other task writes, and checks each value that it reads.
func countUp(ctx context.Context, w *simtest.World, db *app.Client, key string, times int) error {
	for n := 1; n <= times; n++ {
		time.Sleep(time.Duration(w.Choose(1000)) * time.Millisecond)
		for put(ctx, db, key, fmt.Sprint(n)) != nil {
			if err := ctx.Err(); err != nil {
				return err
			}
		}
		if v, err := db.SnapshotAt(ports.MaxTimestamp).Get(ctx, b(key)); err == nil && string(v) != fmt.Sprint(n) ||
			errors.Is(err, app.ErrNotFound) {
			return fmt.Errorf("%s is %q after %d increments: %v", key, v, n, err)
		}
	}
	return nil
}

// Opening a client in a keyspace waits for PD while tasks run. Runs with the same seed must still be equal.
func TestOpeningAKeyspaceIsPartOfTheSimulatedRun(t *testing.T) {
	t.Parallel()
	hashes := map[uint64]bool{}
	for range 5 {
		cfg := sim.Config{API: sim.APIV2, Keyspaces: testKeyspaces(), Faults: sim.AllFaults, TimestampService: true}
		runSeed(t, cfg, 3, func(w *simtest.World, _ *app.Client) {
			for i := range 4 {
				w.Go(fmt.Sprint(i), func(ctx context.Context) error {
					_ = put(ctx, w.Client(fmt.Sprint("client-", i), app.WithKeyspace("app")), "k", "v")
					return nil
				})
			}
			w.Wait()
			w.Do(func(s *sim.World) { hashes[s.Hash()] = true })
		})
	}
	require.Len(t, hashes, 1)
}

func TestMinTimestampAsksPDOnlyWithATimestampService(t *testing.T) {
	t.Parallel()
	for _, service := range []bool{false, true} {
		cfg := sim.Config{TimestampService: service}
		runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
			asked := false
			w.InterceptPD(func(x *sim.PDExchange) {
				asked = asked || x.Admin != nil && x.Admin.Kind == ports.AdminMinTimestamp
			})
			before := w.Allocated()
			w.RestartPD(time.Second)
			ts, err := db.Admin().MinTimestamp(ctx)
			require.NoError(t, err)
			require.Greater(t, ts, before)
			require.LessOrEqual(t, ts, w.Allocated())
			require.Equal(t, service, asked)
		})
	}
}

// A call without a deadline ends at the default timeout, even if one request to PD may take much longer.
func TestLongPDTimeoutDoesNotExtendCalls(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{Splits: keyList("m")}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		require.NoError(t, put(ctx, db, "a", "1"))
		snapshot, err := db.Snapshot(ctx)
		require.NoError(t, err)
		w.SilencePD(10 * time.Hour)
		task.Sleep(2 * time.Minute) // the cached safe point expires
		endless := context.Background()
		for i, call := range []func() error{
			func() error { return errorOf(snapshot.Get(endless, b("a"))) },
			func() error { return errorOf(snapshot.BatchGet(endless, keyList("a", "b"))) },
			func() error { return loopError(snapshot.Scan(endless, app.Prefix(b("a")))) },
			func() error { return errorOf(snapshot.Hold(endless)) },
			func() error { return errorOf(db.Get(endless, b("z"))) },
			func() error { return errorOf(db.Timestamp(endless)) },
			func() error { return errorOf(db.Admin().GCState(endless)) },
		} {
			began := w.Now()
			require.ErrorIs(t, call(), app.ErrUnavailable, i)
			require.LessOrEqual(t, w.Now().Sub(began), app.DefaultTimeout+time.Second, i)
		}
		w.ResumePD()
	}, app.WithPD(app.PDOptions{Timeout: time.Hour}))
}
