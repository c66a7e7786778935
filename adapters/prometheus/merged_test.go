package prometheus_test

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	metrics "github.com/tikvx/tikvx/adapters/prometheus"
	"github.com/tikvx/tikvx/ports"
)

func TestMergedCallsAndTheirRequestsAreCounted(t *testing.T) {
	registry, m := prometheus.NewPedanticRegistry(), metrics.New()
	require.NoError(t, registry.Register(m))
	for _, shared := range []int{0, 2, 2, 4, 4, 4, 4} {
		get := ports.RequestEnd{Attempt: ports.Attempt{Verb: ports.VerbGet}, Expense: ports.Expense{Shared: shared}}
		m.OnRequestEnd(t.Context(), get)
	}
	for range 3 {
		put := ports.RequestEnd{Attempt: ports.Attempt{Verb: ports.VerbRawPut}, Expense: ports.Expense{Shared: 3}}
		m.OnRequestEnd(t.Context(), put)
	}
	families, err := registry.Gather()
	require.NoError(t, err)
	counts := map[string]float64{}
	for _, f := range families {
		counts[f.GetName()] = f.GetMetric()[0].GetCounter().GetValue()
	}
	require.EqualValues(t, 6, counts["tikvx_merged_gets_total"])
	require.EqualValues(t, 2, counts["tikvx_merged_requests_total"])
	require.EqualValues(t, 3, counts["tikvx_merged_writes_total"])
	require.InDelta(t, 1, counts["tikvx_merged_write_requests_total"], 1e-9)
}
