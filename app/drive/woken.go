package drive

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// woken counts the callers that an answer has woken and whose goroutines have not run yet.
//
// One message answers many callers, most of which send their next request a few microseconds after they get a
// processor: to a store after a timestamp, to the oracle after a reply. The adapters yield to them, so that these
// requests share a message, too. runtime.Gosched is not enough for that: an idle processor takes the goroutine that has
// yielded before it takes any of the callers.
//
// The network does not wait for callers that a store has answered: that store would be idle meanwhile.
type woken struct{ byOracle, byStore wokenCallers }

// newWoken returns the counts of a driver, and lets its ports yield to the callers.
func newWoken(cfg *Config) *woken {
	w := new(woken)
	w.byOracle.init(cfg.Timers)
	w.byStore.init(cfg.Timers)
	if b, ok := cfg.Network.(ports.Batcher); ok {
		b.UseYield(w.byOracle.yield)
	}
	if b, ok := cfg.Oracle.(ports.Batcher); ok {
		b.UseYield(w.byStore.yield)
	}
	return w
}

// newWaiter returns a waiter whose caller is counted.
func (w *woken) newWaiter() Waiter { return &blocking{signal: make(chan struct{}, 1), woken: w} }

// wokenCallers counts the callers that one kind of answer has woken.
type wokenCallers struct {
	clock ports.Timers
	count atomic.Int32
	// left is the number of callers that may still run before the goroutines in yield. It is positive while one waits.
	// until is the instant after which the next caller that runs ends the wait.
	left  atomic.Int32
	until atomic.Int64

	mu       sync.Mutex
	released sync.Cond
	// slow rises with each wait that took too long, and falls with the others. No wait begins before resumeAt.
	slow     int
	resumeAt ports.Instant
}

const (
	// maxYielded and maxYield limit one wait: in a busy client other callers are woken all the time.
	maxYielded = 64
	maxYield   = 500 * time.Microsecond
	// maxSlow and maxYieldPause limit the pause after a wait that took too long, which is 2^slow times that wait.
	maxSlow       = 7
	maxYieldPause = 2 * time.Second
)

func (w *wokenCallers) init(clock ports.Timers) { w.clock, w.released.L = clock, &w.mu }

func (w *wokenCallers) add() { w.count.Add(1) }

func (w *wokenCallers) remove() {
	last := w.count.Add(-1) == 0
	if w.left.Load() > 0 && (last || w.left.Add(-1) == 0 || int64(w.clock.Now()) > w.until.Load()) {
		w.mu.Lock()
		w.left.Store(0)
		w.released.Broadcast()
		w.mu.Unlock()
	}
}

// yield lets the woken callers run first. It waits only for goroutines that can run, and so needs no timer.
func (w *wokenCallers) yield() {
	if w.count.Load() > 0 {
		w.wait()
	}
	runtime.Gosched() // for the last of them, and for goroutines that something else has woken
}

// wait returns when the woken callers have run, or at a limit. A goroutine that comes while another one waits returns
// with that one.
func (w *wokenCallers) wait() {
	began := w.clock.Now()
	w.mu.Lock()
	if began < w.resumeAt {
		w.mu.Unlock()
		return
	}
	first := w.left.Load() <= 0
	if first {
		w.until.Store(int64(began.Add(maxYield)))
		w.left.Store(maxYielded)
	}
	if w.count.Load() > 0 {
		w.released.Wait()
	} else if first {
		w.left.Store(0) // the last caller has gone on before left was set
	}
	w.mu.Unlock()
	if first {
		w.adapt(began, w.clock.Now())
	}
}

// adapt pauses the waits after one that took too long. Callers that compute after their answers keep the processors
// from the others, and every wait would delay a message by that time. A single long wait, during which the operating
// system may have run another process, causes only a short pause.
func (w *wokenCallers) adapt(began, now ports.Instant) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if took := now.Sub(began); took > maxYield {
		w.resumeAt = now.Add(min(min(took, maxYieldPause)<<w.slow, maxYieldPause))
		w.slow = min(w.slow+2, maxSlow)
	} else {
		w.slow = max(w.slow-1, 0)
	}
}
