package prometheus

import (
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// storeSeriesTTL is how long a store's time series are kept after its last request, unless the store is still in a
// watched client's store cache. PD never reuses a store ID, so without a TTL series would accumulate as stores are
// replaced.
const storeSeriesTTL = time.Hour

// maxSeriesAge is the greatest plausible age of a time series. The virtual clock of a simulated run starts in the year
// 2000, so its requests look decades old when the metrics are collected after the run.
const maxSeriesAge = 365 * 24 * time.Hour

// storeBuckets are every second bound of buckets, because each store has a histogram of its own.
var storeBuckets = prometheus.ExponentialBuckets(0.00025, 4, 10)

// storeMetrics has the latency, the failures and the state of each store. Safe for concurrent use.
type storeMetrics struct {
	durations *prometheus.HistogramVec
	failures  *prometheus.CounterVec
	state     *prometheus.Desc
	noisy     *prometheus.Desc

	// mu serializes the creation and deletion of series.
	mu     sync.Mutex
	series seriesCache[ports.StoreID, *storeSeries]
}

// storeSeries is what each request to one store changes.
type storeSeries struct {
	duration prometheus.Observer
	// lastRequest is the time of the store's last request, to within a second. It is never nil.
	lastRequest atomic.Pointer[time.Time]
}

func newStoreMetrics() *storeMetrics {
	return &storeMetrics{
		durations: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: "tikvx", Name: "store_request_duration_seconds", Buckets: storeBuckets,
			Help: "Duration of requests, by store, without pessimistic lock requests and failed connections.",
		}, []string{"store"}),
		failures: prometheus.NewCounterVec(prometheus.CounterOpts{
			Namespace: "tikvx", Name: "request_failures_total",
			Help: "Requests that a store did not serve, by store and reason.",
		}, []string{"store", "reason"}),
		state: prometheus.NewDesc("tikvx_store_state",
			"Worst state of a store in the watched clients: 0 reachable, 1 suspect, 2 unreachable.", []string{"store"}, nil),
		noisy: prometheus.NewDesc("tikvx_store_noisy_groups",
			"Resource groups that a store blames for its overload.", []string{"store"}, nil),
	}
}

// observe records a finished request. A served request to a known store takes no lock.
func (m *storeMetrics) observe(r *ports.RequestEnd) {
	s, reason := m.series.all()[r.Attempt.Store], r.Attempt.Failure()
	if s == nil || reason != "" || time.Since(*s.lastRequest.Load()).Abs() >= time.Second {
		s = m.update(r.Attempt.Store, reason)
	}
	if showsLatency(&r.Attempt) {
		s.duration.Observe(seconds(r.Attempt.Elapsed))
	}
}

// update restarts the TTL of a store's series, and creates them if necessary. It counts a failure unless reason is
// empty.
func (m *storeMetrics) update(store ports.StoreID, reason string) *storeSeries {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	s := m.series.get(store, func(ports.StoreID) *storeSeries {
		s := &storeSeries{duration: m.durations.WithLabelValues(storeLabel(store))}
		s.lastRequest.Store(&now)
		return s
	})
	s.lastRequest.Store(&now)
	if reason != "" {
		m.failures.WithLabelValues(storeLabel(store), reason).Inc()
	}
	return s
}

// showsLatency reports whether a request's duration says how fast its store is. A pessimistic lock request waits for
// other transactions, so a hot key would look like a slow store. A refused connection fails at once, so a dead store
// would look fast.
func showsLatency(a *ports.Attempt) bool {
	return a.Verb != ports.VerbPessimisticLock &&
		(a.Cause == ports.CauseNone || a.Cause == ports.CauseTimeout || a.Cause == ports.CauseHung)
}

// expire deletes the time series of stores that are not in known and whose TTL has expired.
func (m *storeMetrics) expire(known map[ports.StoreID]bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for store, s := range m.series.all() {
		if !known[store] && hasExpired(*s.lastRequest.Load()) {
			m.failures.DeletePartialMatch(prometheus.Labels{"store": storeLabel(store)})
			m.durations.DeleteLabelValues(storeLabel(store))
			m.series.remove(store)
		}
	}
}

// hasExpired reports whether the TTL of a store's series, which began at start, has expired.
func hasExpired(start time.Time) bool {
	age := time.Since(start)
	return age >= storeSeriesTTL && age <= maxSeriesAge
}

// The values of tikvx_store_state.
const (
	storeReachable = iota
	storeSuspect
	storeUnreachable
)

// storeStates maps each store to its worst state in several clients.
type storeStates map[ports.StoreID]storeState

// storeState has the values of tikvx_store_state and tikvx_store_noisy_groups.
type storeState struct{ liveness, noisyGroups int }

func (states storeStates) add(health *app.Health) {
	for _, s := range health.Stores {
		state := storeReachable
		switch {
		case s.Unreachable:
			state = storeUnreachable
		case s.Suspect:
			state = storeSuspect
		}
		worst := states[s.ID]
		worst.liveness = max(worst.liveness, state)
		worst.noisyGroups = max(worst.noisyGroups, len(health.NoisyGroups[s.ID]))
		states[s.ID] = worst
	}
}

func (m *storeMetrics) collectStates(to chan<- prometheus.Metric, states storeStates) {
	for store, state := range states {
		to <- prometheus.MustNewConstMetric(m.state, prometheus.GaugeValue, float64(state.liveness), storeLabel(store))
		to <- prometheus.MustNewConstMetric(m.noisy, prometheus.GaugeValue, float64(state.noisyGroups), storeLabel(store))
	}
}

func storeLabel(store ports.StoreID) string { return strconv.FormatUint(uint64(store), 10) }
