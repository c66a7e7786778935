package prometheus

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tikvx/tikvx/ports"
)

// mergedMetrics count the calls that have shared requests, and those requests.
type mergedMetrics struct {
	gets, getRequests, writes, writeRequests prometheus.Counter
}

func newMergedMetrics(counter func(name, help string) prometheus.Counter) mergedMetrics {
	return mergedMetrics{
		gets: counter("merged_gets_total", "Gets that were answered by a request that they shared with others."),
		getRequests: counter("merged_requests_total",
			"Requests that gets have shared. Each answered get adds its share of one request."),
		writes: counter("merged_writes_total",
			"Raw puts and deletes that were answered by a request that they shared with others."),
		writeRequests: counter("merged_write_requests_total",
			"Requests that raw puts or deletes have shared. Each answered write adds its share of one request."),
	}
}

func (m *mergedMetrics) observe(r *ports.RequestEnd) {
	if r.Expense.Shared == 0 {
		return
	}
	calls, requests := m.gets, m.getRequests
	if r.Attempt.Verb.Proposes() {
		calls, requests = m.writes, m.writeRequests
	}
	calls.Inc()
	requests.Add(1 / float64(r.Expense.Shared))
}
