package run

import (
	"fmt"

	"github.com/tikvx/tikvx/adapters/sim"
)

// Twice is like [Run], but runs twice and describes the first divergence, or returns "" if the runs are identical. A
// divergence comes from something that the chooser does not control, such as map order, a real clock or a goroutine.
func Twice(name string, seed uint64) string {
	var trails [2]*sim.Trail
	var reports [2]Report
	for i := range trails {
		t := newTrial(name, seed)
		t.wrap = func(c sim.Chooser) sim.Chooser {
			trails[i] = sim.NewTrail(c)
			return trails[i]
		}
		reports[i] = t.run()
	}
	if trails[0] != nil { // some scenarios bring their own chooser
		if divergence := trails[0].Diverges(trails[1]); divergence != "" {
			return divergence
		}
	}
	if a, b := reports[0], reports[1]; a.Hash != b.Hash || a.Events != b.Events {
		return fmt.Sprintf("%d events with hash %016x, then %d with %016x", a.Events, a.Hash, b.Events, b.Hash)
	}
	return ""
}
