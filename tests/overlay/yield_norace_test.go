//go:build overlay && !race

package overlay

import (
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
