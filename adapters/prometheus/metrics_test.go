package prometheus_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	metrics "github.com/tikvx/tikvx/adapters/prometheus"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/ports"
)

// gather returns the value of each time series (the sample count for a histogram), keyed by metric name and labels.
// The keys of a histogram's sum and buckets end in " sum" and " le=BOUND".
func gather(t *testing.T, registry *prometheus.Registry) map[string]float64 {
	families, err := registry.Gather()
	require.NoError(t, err)
	values := map[string]float64{}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			name := f.GetName()
			for _, l := range m.GetLabel() {
				name += " " + l.GetName() + "=" + l.GetValue()
			}
			switch f.GetType().String() {
			case "HISTOGRAM":
				values[name] = float64(m.GetHistogram().GetSampleCount())
				values[name+" sum"] = m.GetHistogram().GetSampleSum()
				for _, b := range m.GetHistogram().GetBucket() {
					values[fmt.Sprint(name, " le=", b.GetUpperBound())] = float64(b.GetCumulativeCount())
				}
			case "GAUGE":
				values[name] = m.GetGauge().GetValue()
			default:
				values[name] = m.GetCounter().GetValue()
			}
		}
	}
	return values
}

func TestMetricsCountCallsRequestsAndCommits(t *testing.T) {
	ctx := t.Context()
	first, wall, err := embed.Open(sim.Config{})
	require.NoError(t, err)
	defer first.Close(context.Background())
	registry, m := prometheus.NewPedanticRegistry(), metrics.New()
	require.NoError(t, registry.Register(m))
	db, err := embed.Client(wall, "app", tikvx.WithHooks(m))
	require.NoError(t, err)
	defer db.Close(context.Background())
	stop := m.Watch(db)

	put := func(ctx context.Context, tx *tikvx.Txn) error { return tx.Put([]byte("k"), []byte("secret")) }
	require.NoError(t, db.Update(ctx, put))
	secret := errors.New("secret")
	require.ErrorIs(t, db.Update(ctx, func(context.Context, *tikvx.Txn) error { return secret }), secret)
	snap, err := db.Snapshot(ctx)
	require.NoError(t, err)
	_, err = snap.Get(ctx, []byte("absent"))
	require.ErrorIs(t, err, tikvx.ErrNotFound)
	_, err = snap.Get(ctx, nil)
	require.ErrorIs(t, err, tikvx.ErrMisuse)

	values := gather(t, registry)
	for name, want := range map[string]float64{
		"tikvx_call_duration_seconds call=update result=ok":                       1,
		"tikvx_call_duration_seconds call=update result=error of the application": 1,
		"tikvx_call_duration_seconds call=get result=key not found":               1,
		"tikvx_call_duration_seconds call=get result=misuse":                      1,
		"tikvx_request_duration_seconds command=Prewrite":                         1,
		"tikvx_commits_total mode=two-phase outcome=committed":                    1,
		"tikvx_committed_keys_total":                                              1,
		"tikvx_committed_bytes_total":                                             7,
		"tikvx_cached_regions":                                                    1,
	} {
		require.Equal(t, want, values[name], name)
	}
	for _, name := range []string{"window", "queued_requests", "shed_requests_total"} {
		require.Contains(t, values, "tikvx_store_"+name+" kind=writes store=1")
	}
	for name := range values {
		require.False(t, strings.Contains(name, "secret"), name)
	}
	stop()
	require.Zero(t, gather(t, registry)["tikvx_cached_regions"])
}

func TestRequestUnitsAreCounted(t *testing.T) {
	first, wall, err := embed.Open(sim.Config{})
	require.NoError(t, err)
	defer first.Close(context.Background())
	wall.Do(func(w *sim.World) { w.SetResourceGroup(ports.ResourceGroup{Name: "web", FillRate: 1000}) })
	registry, m := prometheus.NewRegistry(), metrics.New()
	require.NoError(t, registry.Register(m))
	db, err := embed.Client(wall, "app", tikvx.WithHooks(m), tikvx.WithResourceGroup("web"))
	require.NoError(t, err)
	defer db.Close(context.Background())
	snap, err := db.Snapshot(t.Context())
	require.NoError(t, err)
	_, err = snap.Get(t.Context(), []byte("absent"))
	require.ErrorIs(t, err, tikvx.ErrNotFound)
	values := gather(t, registry)
	require.InDelta(t, 0.475, values["tikvx_request_units_total call=get"], 0.01)
	require.EqualValues(t, 1, values["tikvx_pauses_total reason=tokens"])
}

// Commits are counted by commit mode. Work that continues after a commit has returned counts as background work.
func TestCommitsAreCountedByMode(t *testing.T) {
	first, wall, err := embed.Open(sim.Config{})
	require.NoError(t, err)
	defer first.Close(context.Background())
	wall.Do(func(w *sim.World) { require.True(t, w.Split([]byte("m"))) })
	registry, m := prometheus.NewRegistry(), metrics.New()
	require.NoError(t, registry.Register(m))
	db, err := embed.Client(wall, "app", tikvx.WithHooks(m), app.FastCommits())
	require.NoError(t, err)
	put := func(keys ...string) func(context.Context, *tikvx.Txn) error {
		return func(_ context.Context, tx *tikvx.Txn) error {
			for _, k := range keys {
				if err := tx.Put([]byte(k), []byte("v")); err != nil {
					return err
				}
			}
			return nil
		}
	}
	require.NoError(t, db.Update(t.Context(), put("a")))
	require.NoError(t, db.Update(t.Context(), put("a", "z")))
	require.NoError(t, db.Update(t.Context(), put("a", "z"), tikvx.TwoPhaseOnly()))
	require.NoError(t, db.Close(context.Background()))
	values := gather(t, registry)
	for _, mode := range []string{"one-phase", "async", "two-phase"} {
		require.EqualValues(t, 1, values["tikvx_commits_total mode="+mode+" outcome=committed"], mode)
	}
	require.Positive(t, values["tikvx_background_seconds_total work=finish commit"])
}

// A Prometheus server sets the labels "job" and "instance" itself, and would rename a metric's label of the same name.
// No metric may therefore have a "job" label.
func TestNoMetricHasAJobLabel(t *testing.T) {
	descriptions := make(chan *prometheus.Desc, 100)
	metrics.New().Describe(descriptions)
	close(descriptions)
	for d := range descriptions {
		_, labels, _ := strings.Cut(d.String(), "variableLabels: ")
		require.NotContains(t, labels, "job", d)
	}
}

func TestLagOfAStuckWatchGrows(t *testing.T) {
	registry, m := prometheus.NewPedanticRegistry(), metrics.New()
	require.NoError(t, registry.Register(m))
	result := simtest.Try(t, sim.Config{}, 0, func(w *simtest.World, _ *app.Client) {
		ctx, key, db := w.Context(), []byte("k"), w.Client("watcher", tikvx.WithHooks(m))
		start, err := db.Timestamp(ctx)
		w.NoErr(err)
		w.NoErr(db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(key, key) }))
		for batch, err := range db.Watch(ctx, app.PrefixRange(key), start) {
			if w.NoErr(err); len(batch.Changes) > 0 {
				time.Sleep(20 * time.Second)
				break
			}
		}
	})
	require.Empty(t, result.Failures)
	values := gather(t, registry)
	require.EqualValues(t, 1, values["tikvx_watch_changes_total"])
	require.Positive(t, values["tikvx_watch_registrations_total"])
	require.InDelta(t, 20, values["tikvx_watch_lag_seconds"], 5)
	families, err := registry.Gather()
	require.NoError(t, err)
	for _, f := range families {
		if f.GetName() == "tikvx_watch_lag_seconds" {
			require.InDelta(t, 20*20/2, f.GetMetric()[0].GetHistogram().GetSampleSum(), 60)
		}
	}
}

func TestFeedLagCoversRunningAndRecentlyFailedFeeds(t *testing.T) {
	registry, m := prometheus.NewPedanticRegistry(), metrics.New()
	require.NoError(t, registry.Register(m))
	const name = "tikvx_feed_lag_seconds"
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		defer m.Watch(db)()
		ctx, cancel := context.WithCancel(w.Context())
		defer cancel()
		key, failure := []byte("k"), errors.New("broken")
		w.NoErr(db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(key, key) }))
		run := func() error {
			apply := func(context.Context, *app.Txn, []app.Change) error { return failure }
			return feed.Run(ctx, db, []byte("feed"), app.PrefixRange(key), apply, feed.Options{Existing: true})
		}
		require.NotContains(w, gather(t, registry), name)
		require.ErrorIs(w, run(), failure)
		time.Sleep(5 * time.Minute)
		require.InDelta(w, 300, gather(t, registry)[name], 5)
		time.Sleep(6 * time.Minute)
		require.NotContains(w, gather(t, registry), name)

		failure = nil
		w.Go("scraper", func(context.Context) error {
			defer cancel()
			time.Sleep(30 * time.Second)
			require.InDelta(w, 2, gather(t, registry)[name], 1.999)
			return nil
		})
		require.ErrorIs(w, run(), app.ErrCancelled)
		require.NotContains(w, gather(t, registry), name)
	})
	require.Empty(t, result.Failures)
}

// No process sweeps the table at first, so only its writer can notice.
func TestSweepLagShowsATableThatIsNotSwept(t *testing.T) {
	registry, m := prometheus.NewPedanticRegistry(), metrics.New()
	require.NoError(t, registry.Register(m))
	const name = "tikvx_sweep_lag_seconds"
	ids := tuple.Of1[int64](tuple.New("id"))
	ends := table.New(tuple.Space(ids), func(end int64) []byte { return ids.Key(end) },
		table.Expiring(tuple.New("end"), time.UnixMilli))
	result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		scans := 0
		w.Intercept(ports.VerbScan, func(*sim.Exchange) { scans++ })
		write := func() (probes int) {
			scans = 0
			w.NoErr(db.Update(w.Context(), func(ctx context.Context, tx *app.Txn) error {
				return ends.Put(ctx, tx, tx.StartTS().Physical()+60_000)
			}))
			return scans
		}
		write()
		time.Sleep(6 * time.Minute)
		require.Zero(w, write(), "a client that is not watched measures nothing")
		defer m.Watch(db)()
		require.NotContains(w, gather(t, registry), name)
		require.Equal(w, 1, write())
		require.InDelta(w, 300, gather(t, registry)[name], 5)
		time.Sleep(4 * time.Minute)
		require.Zero(w, write())
		time.Sleep(2 * time.Minute)
		require.Equal(w, 1, write())
		require.InDelta(w, 660, gather(t, registry)[name], 5)

		w.NoErr(ends.Sweep(w.Context(), db))
		require.Contains(w, gather(t, registry), name)
		require.Zero(w, gather(t, registry)[name])
		time.Sleep(11 * time.Minute)
		require.NotContains(w, gather(t, registry), name)
	})
	require.Empty(t, result.Failures)
}
