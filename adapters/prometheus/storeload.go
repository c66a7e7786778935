package prometheus

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tikvx/tikvx/app"
)

// loadMetrics describes the metrics for [app.StoreLoad].
type loadMetrics struct{ window, queued, shed *prometheus.Desc }

func newLoadMetrics() loadMetrics {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("tikvx_store_"+name, help, []string{"store", "kind"}, nil)
	}
	return loadMetrics{
		window: desc("window", "Reads or writes that may be in flight to an overloaded store; 0 without an overload."),
		queued: desc("queued_requests", "Requests that wait in the watched clients for room at a store."),
		shed:   desc("shed_requests_total", "Requests whose deadlines passed while they waited for room at a store."),
	}
}

// storeLoads sums the loads of several clients, by the values of the labels.
type storeLoads map[[2]string]app.StoreLoad

func (l storeLoads) add(s *app.StoreHealth) {
	for kind, load := range map[string]app.StoreLoad{"reads": s.Reads, "writes": s.Writes} {
		labels := [2]string{strconv.FormatUint(uint64(s.ID), 10), kind}
		sum := l[labels]
		sum.Window += load.Window
		sum.Queued += load.Queued
		sum.Shed += load.Shed
		l[labels] = sum
	}
}

func (m *loadMetrics) collect(to chan<- prometheus.Metric, loads storeLoads) {
	for labels, l := range loads {
		to <- prometheus.MustNewConstMetric(m.window, prometheus.GaugeValue, float64(l.Window), labels[:]...)
		to <- prometheus.MustNewConstMetric(m.queued, prometheus.GaugeValue, float64(l.Queued), labels[:]...)
		to <- prometheus.MustNewConstMetric(m.shed, prometheus.CounterValue, float64(l.Shed), labels[:]...)
	}
}
