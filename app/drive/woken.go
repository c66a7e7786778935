package drive

import (
	"runtime"
	"sync"
	"sync/atomic"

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
func newWoken(network ports.Network, oracle ports.Oracle) *woken {
	w := new(woken)
	w.byOracle.released.L, w.byStore.released.L = &w.byOracle.mu, &w.byStore.mu
	if b, ok := network.(ports.Batcher); ok {
		b.UseYield(w.byOracle.yield)
	}
	if b, ok := oracle.(ports.Batcher); ok {
		b.UseYield(w.byStore.yield)
	}
	return w
}

// newWaiter returns a waiter whose caller is counted.
func (w *woken) newWaiter() Waiter { return &blocking{signal: make(chan struct{}, 1), woken: w} }

// wokenCallers counts the callers that one kind of answer has woken.
type wokenCallers struct {
	count atomic.Int32
	// left is the number of callers that may still run before the goroutines in yield. It is positive while one waits.
	left atomic.Int32

	mu       sync.Mutex
	released sync.Cond
}

// maxYielded limits the callers that one yield lets run first: in a busy client others are woken all the time.
const maxYielded = 64

func (w *wokenCallers) add() { w.count.Add(1) }

func (w *wokenCallers) remove() {
	last := w.count.Add(-1) == 0
	if w.left.Load() > 0 && (last || w.left.Add(-1) == 0) {
		w.mu.Lock()
		w.left.Store(0)
		w.released.Broadcast()
		w.mu.Unlock()
	}
}

// yield returns when the woken callers have run, or maxYielded of them. It waits only for goroutines that can run, and
// so needs no timer.
func (w *wokenCallers) yield() {
	if w.count.Load() > 0 {
		w.mu.Lock()
		if w.left.Load() <= 0 {
			w.left.Store(maxYielded)
		}
		if w.count.Load() > 0 { // again: the last caller may have gone on before left was set
			w.released.Wait()
		}
		w.mu.Unlock()
	}
	runtime.Gosched() // for the last of them, and for goroutines that something else has woken
}
