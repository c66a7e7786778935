package simtest

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// breakpoint stops the watchdog once for an hour, as a debugger would.
type breakpoint struct {
	plainRuntime
	once *sync.Once
}

func (b breakpoint) RunConcurrently() bool {
	b.once.Do(func() { time.Sleep(time.Hour) })
	return false
}

func TestTimeAtABreakpointIsNoHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hung atomic.Bool
		// The watchdog calls RunConcurrently from its first check on.
		d := watchWith(progressChecks*turnTimeout, nil, func(time.Duration, string) { hung.Store(true) })
		defer d.stop()
		d.runtime.Store(breakpoint{once: new(sync.Once)})
		time.Sleep(time.Hour + 3*turnTimeout)
		require.False(t, hung.Load())
		require.GreaterOrEqual(t, d.checks.Load(), int64(3))
	})
}

func TestSpinningGoroutineIsNamed(t *testing.T) {
	var done atomic.Bool
	spins := make(chan string, 1)
	test := func(*World, *app.Client) {
		spins <- bubble()
		for !done.Load() {
		}
	}
	var run sync.WaitGroup
	run.Go(func() { Try(t, sim.Config{}, 0, test) })
	defer run.Wait()
	defer done.Store(true)
	var d watchdog
	name := <-spins
	d.bubble.Store(&name)
	text := d.explainHang(allStacks(), test)
	require.Contains(t, text, "spin on an atomic")
	require.Contains(t, text, "watchdog_test.go:")
	require.NotContains(t, text, "mutex")

	waits := "goroutine 8 [runnable]:\ng()\n\ngoroutine 7 [IO wait" + name + "]:\nf()"
	require.Equal(t, unknownHangText, d.explainHang(waits, test), "only a goroutine outside the run can run")
}
