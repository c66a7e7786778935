package prometheus

import (
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tikvx/tikvx/ports"
)

// storeSeriesTTL is how long the series of a store are kept after its last request, unless a watched client still knows
// the store. PD never reuses the ID of a store, so that series would pile up as stores are replaced.
const storeSeriesTTL = time.Hour

// storeFailures counts failed requests by store and reason. Safe for concurrent use.
type storeFailures struct {
	*prometheus.CounterVec

	mu sync.Mutex
	// lastRequest has the time of the last request to each store that has series.
	lastRequest map[ports.StoreID]time.Time
}

// observe takes the end of a request; reason is empty if it was served.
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

// expire deletes the series of the stores that are not known, and whose TTL is over.
func (f *storeFailures) expire(known map[ports.StoreID]bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for store, last := range f.lastRequest {
		if !known[store] && time.Since(last) >= storeSeriesTTL {
			f.DeletePartialMatch(prometheus.Labels{"store": storeLabel(store)})
			delete(f.lastRequest, store)
		}
	}
}

func storeLabel(store ports.StoreID) string { return strconv.FormatUint(uint64(store), 10) }
