package simtest

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// The race detector must see the order of turns, also if a turn ends in WaitGroup.Wait.
func TestTurnMayEndInAWaitGroup(t *testing.T) {
	for name, use := range map[string]func(*World, *app.Client){
		"call":   func(w *World, db *app.Client) { _, _ = db.Raw().Get(w.Context(), nil) },
		"log":    func(w *World, _ *app.Client) { w.Logf("text") },
		"choose": func(w *World, _ *app.Client) { w.Choose(2) },
		"do":     func(w *World, _ *app.Client) { w.Do(func(s *sim.World) { s.Logf("## text") }) },
	} {
		t.Run(name, func(t *testing.T) {
			require.Empty(t, Try(t, sim.Config{}, 1, func(w *World, db *app.Client) {
				var group sync.WaitGroup
				group.Add(1)
				w.Go("other", func(context.Context) error {
					defer group.Done()
					use(w, db)
					return nil
				})
				use(w, db)
				group.Wait()
			}).Failures)
		})
	}
}
