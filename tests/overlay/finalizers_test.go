//go:build overlay

package overlay

import (
	"runtime"
	"testing"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// A finalizer that uses a channel of the run would end the test binary.
func TestFinalizersDoNotRun(t *testing.T) {
	type cache struct{ stop chan bool }
	requirePasses(t, sim.Config{}, 2, func(*simtest.World) {
		stop := make(chan bool, 2)
		runtime.SetFinalizer(&cache{stop}, func(c *cache) { c.stop <- true })
		runtime.AddCleanup(&cache{}, func(stop chan bool) { stop <- true }, stop)
	})
	for range 2 { // finalizers and cleanups that were due earlier run before these
		done := make(chan bool, 2)
		runtime.SetFinalizer(&cache{done}, func(c *cache) { c.stop <- true })
		runtime.AddCleanup(&cache{}, func(done chan bool) { done <- true }, done)
		runtime.GC()
		<-done
		<-done
	}
}
