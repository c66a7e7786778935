//go:build overlay

package overlay

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// The search reads the clock only in a branch that it reaches after it has started its workers.
func TestSearchWithALateUseOfTheClock(t *testing.T) {
	const choices = 100
	bounds := sim.Bounds{Thorough: true, Reduce: true, Expiries: 1}
	simtest.Exhaust(t, sim.Config{RawKeys: true}, bounds, func(w *simtest.World, db *app.Client) {
		var elapsed time.Duration
		w.Go("reader", func(ctx context.Context) error {
			if w.Choose(choices) == choices-1 {
				began := time.Now()
				_, _ = db.Raw().Get(ctx, []byte("k"))
				elapsed = time.Since(began)
			}
			return nil
		})
		w.Wait()
		w.Sometimes("the reader is paused", elapsed > time.Minute)
	})
}

func TestSearchStartsOverWithTimesInItsWorkers(t *testing.T) {
	search := func(workers string) string {
		cmd := exec.Command(os.Args[0], "-test.v", "-test.run=^TestSearchWithALateUseOfTheClock$", "-sim.workers="+workers)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		require.Regexp(t, `starts over with times.*workers_test.go:\d+`, string(out))
		require.NotContains(t, string(out), "without workers")
		return regexp.MustCompile(`\d+ sequences of decisions passed`).FindString(string(out))
	}
	require.Equal(t, search("2"), search("3"))
}
