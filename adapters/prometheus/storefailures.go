package prometheus

import (
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tikvx/tikvx/ports"
)

// storeSeriesTTL is how long a store's time series are kept after its last request, unless the store is still in a
// watched client's store cache. PD never reuses a store ID, so without a TTL series would accumulate as stores are
// replaced.
const storeSeriesTTL = time.Hour

// maxSeriesAge is the greatest plausible age of a time series. The virtual clock of a simulated run starts in the year
// 2000, so its requests look decades old when the metrics are collected after the run.
const maxSeriesAge = 365 * 24 * time.Hour

// storeFailures counts failed requests by store and reason. Safe for concurrent use.
type storeFailures struct {
	*prometheus.CounterVec

	// mu serializes changes of the series and of lastRequest.
	mu sync.Mutex
	// lastRequest maps the ID of each store that has a time series to the time of its last request, to within a second.
	lastRequest sync.Map
}

// observe records a finished request. reason is empty if the store served the request.
func (f *storeFailures) observe(store ports.StoreID, reason string) {
	if reason == "" {
		last, hasSeries := f.lastRequest.Load(store)
		if !hasSeries || time.Since(last.(time.Time)).Abs() < time.Second {
			return
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastRequest.Store(store, time.Now())
	if reason != "" {
		f.WithLabelValues(storeLabel(store), reason).Inc()
	}
}

// expire deletes the time series of stores that are not in known and whose TTL has expired.
func (f *storeFailures) expire(known map[ports.StoreID]bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, last := range f.lastRequest.Range {
		store, age := key.(ports.StoreID), time.Since(last.(time.Time))
		if !known[store] && age >= storeSeriesTTL && age <= maxSeriesAge {
			f.DeletePartialMatch(prometheus.Labels{"store": storeLabel(store)})
			f.lastRequest.Delete(store)
		}
	}
}

func storeLabel(store ports.StoreID) string { return strconv.FormatUint(uint64(store), 10) }
