package prometheus

import (
	"maps"
	"sync"
	"time"
	"weak"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// loadMetrics has the metrics for [app.StoreLoad]. Safe for concurrent use.
type loadMetrics struct {
	window, queued, shed *prometheus.Desc

	mu         sync.Mutex
	shedTotals map[loadLabels]*shedTotal
}

// loadLabels are the labels of a store's load. The kind is "reads" or "writes".
type loadLabels struct {
	store ports.StoreID
	kind  string
}

// shedTotal is one series of shed requests. It keeps the requests of clients that are unwatched or have forgotten the
// store, because Prometheus takes any decrease of a counter for a restart.
type shedTotal struct {
	sum uint64
	// counted is each client's part of sum, so that a client that is watched again is not counted twice.
	counted map[weak.Pointer[app.Client]]uint64
	// reported is when a client last reported the store.
	reported time.Time
}

func newLoadMetrics() *loadMetrics {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc("tikvx_store_"+name, help, []string{"store", "kind"}, nil)
	}
	return &loadMetrics{
		window: desc("window", "Reads or writes that may be in flight to an overloaded store; 0 without an overload."),
		queued: desc("queued_requests", "Requests that wait in the watched clients for room at a store."),
		shed:   desc("shed_requests_total", "Requests whose deadlines passed while they waited for room at a store."),

		shedTotals: map[loadLabels]*shedTotal{},
	}
}

// storeLoads has loads by their labels.
type storeLoads map[loadLabels]app.StoreLoad

func loadsOf(s *app.StoreHealth) storeLoads {
	return storeLoads{{s.ID, "reads"}: s.Reads, {s.ID, "writes"}: s.Writes}
}

// add adds one client's windows and queues for a store.
func (l storeLoads) add(s *app.StoreHealth) {
	for labels, load := range loadsOf(s) {
		sum := l[labels]
		sum.Window += load.Window
		sum.Queued += load.Queued
		l[labels] = sum
	}
}

// countShed adds the requests that db has shed and that are not counted yet.
func (m *loadMetrics) countShed(db *app.Client, stores []app.StoreHealth) {
	m.mu.Lock()
	defer m.mu.Unlock()
	client := weak.Make(db)
	for _, s := range stores {
		for labels, load := range loadsOf(&s) {
			total := m.shedTotals[labels]
			if total == nil {
				total = &shedTotal{counted: map[weak.Pointer[app.Client]]uint64{}}
				m.shedTotals[labels] = total
			}
			total.reported = time.Now()
			if counted := total.counted[client]; load.Shed > counted {
				total.sum += load.Shed - counted
				total.counted[client] = load.Shed
			}
		}
	}
}

// expire deletes the series whose TTL has expired, and forgets the clients that were garbage collected.
func (m *loadMetrics) expire() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for labels, total := range m.shedTotals {
		maps.DeleteFunc(total.counted, func(db weak.Pointer[app.Client], _ uint64) bool { return db.Value() == nil })
		if hasExpired(total.reported) {
			delete(m.shedTotals, labels)
		}
	}
}

func (m *loadMetrics) collect(to chan<- prometheus.Metric, loads storeLoads) {
	for labels, l := range loads {
		store := storeLabel(labels.store)
		to <- prometheus.MustNewConstMetric(m.window, prometheus.GaugeValue, float64(l.Window), store, labels.kind)
		to <- prometheus.MustNewConstMetric(m.queued, prometheus.GaugeValue, float64(l.Queued), store, labels.kind)
	}
	for labels, sum := range m.shedSums() {
		store := storeLabel(labels.store)
		to <- prometheus.MustNewConstMetric(m.shed, prometheus.CounterValue, float64(sum), store, labels.kind)
	}
}

func (m *loadMetrics) shedSums() map[loadLabels]uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	sums := map[loadLabels]uint64{}
	for labels, total := range m.shedTotals {
		sums[labels] = total.sum
	}
	return sums
}
