package prometheus

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tikvx/tikvx/ports"
)

// seriesCache remembers the series of a small set of labels, which a metric vector would validate, hash and look up
// under a mutex on each use. A series that is deleted from its vector must be removed here, too. Safe for concurrent
// use.
type seriesCache[K comparable, S any] struct {
	mu sync.Mutex // serializes add and remove
	// known points to an immutable map.
	known atomic.Pointer[map[K]S]
}

// get returns the series for key. It calls create on the first use, so that no series appears earlier.
func (c *seriesCache[K, S]) get(key K, create func(K) S) S {
	if series, ok := c.all()[key]; ok {
		return series
	}
	series := create(key)
	c.add(key, series)
	return series
}

// all returns the remembered series. The map must not be modified.
func (c *seriesCache[K, S]) all() map[K]S {
	if known := c.known.Load(); known != nil {
		return *known
	}
	return nil
}

func (c *seriesCache[K, S]) add(key K, series S) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := map[K]S{key: series}
	maps.Copy(next, c.all())
	c.known.Store(&next)
}

func (c *seriesCache[K, S]) remove(key K) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := maps.Clone(c.all())
	delete(next, key)
	c.known.Store(&next)
}

// callLabels are the labels of a call's duration.
type callLabels struct{ call, result string }

func (m *Metrics) newCallSeries(l callLabels) prometheus.Observer {
	return m.calls.WithLabelValues(l.call, l.result)
}

func (m *Metrics) newUnitSeries(call string) prometheus.Counter { return m.units.WithLabelValues(call) }

func (m *Metrics) newPDSeries(kind string) prometheus.Observer {
	return m.pdWaits.WithLabelValues(kind)
}

// commitLabels are the labels of a commit.
type commitLabels struct{ outcome, mode string }

func (m *Metrics) newCommitSeries(l commitLabels) prometheus.Counter {
	return m.commits.WithLabelValues(l.outcome, l.mode)
}

// pauseSeries are the series of one reason for backoffs.
type pauseSeries struct{ count, seconds prometheus.Counter }

func (m *Metrics) newPauseSeries(reason string) pauseSeries {
	return pauseSeries{m.backoffs.WithLabelValues(reason), m.backoffTime.WithLabelValues(reason)}
}

func (m *Metrics) newJobSeries(job string) prometheus.Counter { return m.jobs.WithLabelValues(job) }

// requestSeries are the series that each request of one command type changes.
type requestSeries struct {
	duration                                        prometheus.Observer
	sent, received, queued, locked, served, network prometheus.Counter
}

func (m *Metrics) newRequestSeries(verb ports.Verb) *requestSeries {
	return &requestSeries{
		duration: m.requests.WithLabelValues(verb.Command().Name),
		sent:     m.bytes.WithLabelValues("sent"),
		received: m.bytes.WithLabelValues("received"),
		queued:   m.times.WithLabelValues("queued"),
		locked:   m.times.WithLabelValues("locked"),
		served:   m.times.WithLabelValues("served"),
		network:  m.times.WithLabelValues("network"),
	}
}
