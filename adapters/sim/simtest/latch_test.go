package simtest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// removals are the ways to cancel a job, and whether each takes the latch of its key.
var removals = map[string]struct {
	latched bool
	remove  func(context.Context, *app.Raw) error
}{
	"delete":       {true, func(ctx context.Context, r *app.Raw) error { return r.Delete(ctx, keyX) }},
	"batch delete": {true, func(ctx context.Context, r *app.Raw) error { return r.BatchDelete(ctx, bothKeys) }},
	"unordered": {false, func(ctx context.Context, r *app.Raw) error {
		return r.With(app.Unordered()).Delete(ctx, keyX)
	}},
	"range": {false, func(ctx context.Context, r *app.Raw) error { return r.DeleteRange(ctx, keyX, []byte("z")) }},
}

// cancelBesideSwap returns a test whose outcome is "lost" if a job outlives a removal that has succeeded.
func cancelBesideSwap(remove func(context.Context, *app.Raw) error) func(*World, *app.Client) string {
	return func(w *World, db *app.Client) string {
		w.NoErr(db.Raw().Put(w.Context(), keyX, oldValue))
		removed := false
		w.Go("worker", func(ctx context.Context) error {
			_, _ = db.Raw().CompareAndSwap(ctx, keyX, oldValue, newValue) // a fault may fail it
			return nil
		})
		w.Go("canceller", func(ctx context.Context) error {
			removed = remove(ctx, db.Raw()) == nil
			return nil
		})
		w.Wait()
		if removed && errorOf(db.Raw().Get(w.Context(), keyX)) == nil {
			return "lost"
		}
		return ""
	}
}

func TestCheckLosesOnlyAWriteWithoutALatchBesideASwap(t *testing.T) {
	cfg := sim.Config{Faults: sim.AllFaults | sim.AppFaults, RawKeys: true}
	for name, c := range removals {
		lost := false
		test := func(w *World, db *app.Client) { lost = cancelBesideSwap(c.remove)(w, db) == "lost" }
		for seed := uint64(0); seed < defaultSeeds && !lost; seed++ {
			require.Empty(t, attempt(t, cfg, plan{seed: seed, checked: true}, test).Failures)
		}
		require.Equal(t, !c.latched, lost, name)
	}
}

func TestSearchNamesTheRaceOfASwap(t *testing.T) {
	for name, c := range removals {
		got := searchFor(t, sim.Config{RawKeys: true}, sim.Bounds{AllOrders: true}, cancelBesideSwap(c.remove))
		if c.latched {
			require.NotContains(t, got.report, "without a latch", name)
		} else {
			require.Contains(t, got.report, "not tried: a write without a latch", name)
		}
	}
}
