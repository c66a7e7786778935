//go:build overlay

package overlay

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// Each run takes ten real seconds, until Go's scheduler takes over.
func TestRunThatSpinsIsReportedAndNotShrunk(t *testing.T) {
	_, _, line, _ := runtime.Caller(0)
	spin := func(ready *atomic.Bool) {
		for !ready.Load() {
		}
	}
	if *process < 0 {
		out := runChild(t, "0")
		require.Regexp(t, fmt.Sprintf(`The goroutine runs here:\n.*spin_test.go:%d\n`, line+2), out)
		require.Contains(t, out, "shrinking has made 1 runs")
		return
	}
	runs := 0
	test := func(w *simtest.World, db *app.Client) {
		runs++
		var ready atomic.Bool
		w.Go("worker", func(ctx context.Context) error {
			_, _ = db.Get(ctx, []byte("settings"))
			go ready.Store(true)
			spin(&ready)
			return nil
		})
		w.Wait()
		w.Errorf("planted")
	}
	cfg := sim.Config{Faults: sim.AllFaults}
	failed := simtest.Try(t, cfg, 1, test)
	simtest.Shrink(t, cfg, failed.Transcript, 2, test)
	t.Errorf("shrinking has made %d runs", runs-1)
}
