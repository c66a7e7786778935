//go:build overlay && !race

package overlay

import (
	"iter"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// Tasks never yield at a lock. The race detector does not know that, and reports the model.
func TestYieldTasksShareAModelWithoutALock(t *testing.T) {
	inTasks(t, func(w *simtest.World) func(func()) {
		var ids lockedCounter
		model := 0
		return func(func()) {
			model++
			if want, got := model, ids.next(); got != want {
				w.Errorf("the ID is %d, not %d", got, want)
			}
		}
	})
}

// requireNoLostUpdate lets three tasks add the results of step to a variable without a lock.
func requireNoLostUpdate(t *testing.T, prepare, step func(*lockedCounter)) {
	inTasks(t, func(w *simtest.World) func(func()) {
		var c lockedCounter
		steps := 0
		return func(func()) {
			prepare(&c)
			runtime.Gosched()
			before := steps
			step(&c)
			if steps != before {
				w.Errorf("another task has run")
			}
			steps++
		}
	})
}

func TestYieldOfAHolderDoesNotMakeTasksSwitch(t *testing.T) {
	sweep := func(c *lockedCounter) {
		var swept atomic.Int32
		c.mu.Lock()
		defer c.mu.Unlock()
		swept.Add(1)
	}
	requireNoLostUpdate(t, func(c *lockedCounter) { go sweep(c) }, func(c *lockedCounter) { c.next() })
}

func TestYieldSparesTheIteratorOfATask(t *testing.T) {
	requireNoLostUpdate(t, func(*lockedCounter) {}, func(c *lockedCounter) {
		next, stop := iter.Pull(func(yield func(int) bool) { yield(c.next()) })
		defer stop()
		next()
	})
}
