package payment

import (
	"context"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// mapProvider is the mock that the manual warns of: the search cannot see its calls. It holds the idempotency keys.
type mapProvider map[string]bool

func (p mapProvider) Paid(context.Context) (bool, error) { return len(p) > 0, nil }

func (p mapProvider) Charge(_ context.Context, idempotencyKey string) error {
	p[idempotencyKey] = true
	return nil
}

func TestWithAMap(t *testing.T) {
	simtest.Exhaust(t, sim.Config{}, sim.Bounds{AllOrders: true}, func(w *simtest.World, db *tikvx.Client) {
		charges := mapProvider{}
		for _, worker := range []string{"ada", "bob"} {
			w.Go(worker, func(ctx context.Context) error { return pay(ctx, db, charges, worker) })
		}
		w.Wait()
		require.Len(w, charges, 1)
	})
}

// withPlantedBug runs a search with the planted bug in a subprocess, because the search may fail its test.
func withPlantedBug(t *testing.T, test string) (string, error) {
	self, err := os.Executable()
	require.NoError(t, err)
	search := exec.CommandContext(t.Context(), self, "-test.run=^"+test+"$", "-planted", "-sim.html=run.html")
	search.Dir = t.TempDir()
	out, err := search.CombinedOutput()
	return string(out), err
}

func TestKeysRevealThePlantedBug(t *testing.T) {
	out, err := withPlantedBug(t, "TestChargedOnce")
	require.Error(t, err, out)
	require.Contains(t, out, "2 charges for one order")
}

func TestMapHidesThePlantedBug(t *testing.T) {
	out, err := withPlantedBug(t, "TestWithAMap")
	require.NoError(t, err, out)
}
