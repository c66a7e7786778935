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

	mu sync.Mutex
	// lastRequest holds the time of the last request to each store that has a time series.
	lastRequest map[ports.StoreID]time.Time
}

// observe records a finished request. reason is empty if the store served the request.
func (f *storeFailures) observe(store ports.StoreID, reason string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, hasSeries := f.lastRequest[store]; !hasSeries && reason == "" {
		return
	}
	if f.lastRequest == nil {
		f.lastRequest = map[ports.StoreID]time.Time{}
	}
	f.lastRequest[store] = time.Now()
	if reason != "" {
		f.WithLabelValues(storeLabel(store), reason).Inc()
	}
}

// expire deletes the time series of stores that are not in known and whose TTL has expired.
func (f *storeFailures) expire(known map[ports.StoreID]bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for store, last := range f.lastRequest {
		if age := time.Since(last); !known[store] && age >= storeSeriesTTL && age <= maxSeriesAge {
			f.DeletePartialMatch(prometheus.Labels{"store": storeLabel(store)})
			delete(f.lastRequest, store)
		}
	}
}

func storeLabel(store ports.StoreID) string { return strconv.FormatUint(uint64(store), 10) }
