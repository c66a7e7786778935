package prometheus_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	metrics "github.com/tikvx/tikvx/adapters/prometheus"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestSeriesOfFormerStoresAreDeleted(t *testing.T) {
	registry, m := prometheus.NewPedanticRegistry(), metrics.New()
	require.NoError(t, registry.Register(m))
	stores := func() (ids []string) {
		for name := range gather(t, registry) {
			if _, id, ok := strings.Cut(name, " store="); ok && strings.HasPrefix(name, "tikvx_request_failures_total") {
				ids = append(ids, id)
			}
		}
		return ids
	}
	result := simtest.Try(t, sim.Config{Stores: 4, RawKeys: true}, 0, func(w *simtest.World, db *app.Client) {
		defer m.Watch(db)()
		w.NoErr(db.Raw().Put(w.Context(), []byte("k"), []byte("v")))
		for _, id := range []ports.StoreID{1, 4, 9} { // store 9 is used by a client that is not watched
			m.OnRequestEnd(w.Context(), ports.RequestEnd{Attempt: ports.Attempt{Store: id, Cause: ports.CauseTimeout}})
		}
		time.Sleep(time.Minute)
		w.Do(func(s *sim.World) { s.SetStoreRecord(4, sim.StoreRecord{State: ports.StoreTombstone}) })
		time.Sleep(30 * time.Minute)
		m.OnRequestEnd(w.Context(), ports.RequestEnd{Attempt: ports.Attempt{Store: 9}})
		require.ElementsMatch(w, []string{"1", "4", "9"}, stores())
		time.Sleep(30 * time.Minute)
		require.ElementsMatch(w, []string{"1", "9"}, stores())
		values := gather(t, registry)
		for _, name := range []string{"tikvx_store_request_duration_seconds", "tikvx_store_state"} {
			require.Contains(w, values, name+" store=1")
			require.NotContains(w, values, name+" store=4")
		}
	})
	require.Empty(t, result.Failures)
	require.ElementsMatch(t, []string{"1", "9"}, stores(), "the real clock expires no series of a simulated run")

	m.OnRequestEnd(t.Context(), ports.RequestEnd{Attempt: ports.Attempt{Store: 4}})
	require.EqualValues(t, 1, gather(t, registry)["tikvx_store_request_duration_seconds store=4"], "a series can return")
}

func TestNoisyGroupsAreCounted(t *testing.T) {
	registry, m := prometheus.NewPedanticRegistry(), metrics.New()
	require.NoError(t, registry.Register(m))
	result := simtest.Try(t, sim.Config{Stores: 1, RawKeys: true}, 0, func(w *simtest.World, db *app.Client) {
		defer m.Watch(db)()
		w.NoErr(db.Raw().Put(w.Context(), []byte("k"), []byte("v")))
		w.Do(func(s *sim.World) { s.ReportNoisyGroups(1, "a", "b") })
		time.Sleep(time.Second)
		require.EqualValues(w, 2, gather(t, registry)["tikvx_store_noisy_groups store=1"])
		time.Sleep(ports.HealthFeedbackTTL)
		require.Zero(w, gather(t, registry)["tikvx_store_noisy_groups store=1"])
	})
	require.Empty(t, result.Failures)
}

func TestCountersOutliveWatchedClients(t *testing.T) {
	registry, m := prometheus.NewPedanticRegistry(), metrics.New()
	require.NoError(t, registry.Register(m))
	const shed = "tikvx_store_shed_requests_total kind=reads store=1"
	config := sim.Config{Stores: 1, Reads: sim.Capacity{PerSecond: 50, Queue: 100}}
	var stopLate func()
	result := simtest.Try(t, config, 1, func(w *simtest.World, _ *app.Client) {
		a, b := w.Client("a", app.WithHooks(m)), w.Client("b", app.WithHooks(m))
		stopA, stopB := m.Watch(a), m.Watch(b)
		var calls sync.WaitGroup
		for i := range 1600 {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(w.Context(), time.Second)
				defer cancel()
				_, _ = []*app.Client{a, b}[i%2].Get(ctx, fmt.Append(nil, i)) // most calls time out
			})
			time.Sleep(5 * time.Millisecond)
		}
		calls.Wait()
		ofA, ofB := a.Health().Stores[0].Reads.Shed, b.Health().Stores[0].Reads.Shed
		require.Positive(w, min(ofA, ofB))

		stopB()
		require.EqualValues(w, ofA+ofB, gather(t, registry)[shed], "no scrape has seen the second client")
		stopB = m.Watch(b)
		before := gather(t, registry)
		require.EqualValues(w, ofA+ofB, before[shed], "a client that is watched again counts once")

		stopA()
		stopB()
		w.NoErr(b.Close(w.Context()))
		after := gather(t, registry)
		for name, value := range before {
			if strings.Contains(name, "_total") || strings.Contains(name, " le=") {
				require.Contains(w, after, name)
				require.GreaterOrEqual(w, after[name], value, name)
			}
		}
		time.Sleep(time.Hour)
		require.NotContains(w, gather(t, registry), shed)
		stopLate = m.Watch(a)
	})
	require.Empty(t, result.Failures)
	stopLate()
	require.Positive(t, gather(t, registry)[shed], "stop works after the client's simulated run")
}
