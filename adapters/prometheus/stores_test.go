package prometheus_test

import (
	"strings"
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
