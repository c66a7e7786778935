//go:build overlay

package overlay

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"strings"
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

// The search has enough runs to start its workers.
func TestSearchWithAKilledCommit(t *testing.T) {
	simtest.Exhaust(t, sim.Config{}, searchWithAKill, func(w *simtest.World, db *app.Client) {
		starts := 0
		for _, name := range []string{"ada", "bob"} {
			w.Process(name, func(ctx context.Context, db *app.Client) error {
				starts++
				seen := update(name, "x", "x").run(ctx, caller{db: db})
				w.Sometimes("a conflict follows a kill", starts == 3 && strings.HasSuffix(seen, "retried:true"))
				return nil
			})
		}
	})
}

// searchInWorkers returns the output of a test with the given number of workers, and its line on the number of runs.
func searchInWorkers(t *testing.T, test, workers string) (output, runs string) {
	out, err := exec.Command(os.Args[0], "-test.v", "-test.run=^"+test+"$", "-sim.workers="+workers).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.NotContains(t, string(out), "without workers")
	return string(out), regexp.MustCompile(`\d+ sequences of decisions passed`).FindString(string(out))
}

func TestSearchResolvesAKillsLocksInItsWorkers(t *testing.T) {
	search := func(workers string) string {
		out, runs := searchInWorkers(t, "TestSearchWithAKilledCommit", workers)
		require.Contains(t, out, "the wait for a killed commit's locks")
		return runs
	}
	require.Equal(t, search("2"), search("3"))
}

func TestSearchStartsOverWithTimesInItsWorkers(t *testing.T) {
	search := func(workers string) string {
		out, runs := searchInWorkers(t, "TestSearchWithALateUseOfTheClock", workers)
		require.Regexp(t, `starts over with times.*workers_test.go:\d+`, out)
		return runs
	}
	require.Equal(t, search("2"), search("3"))
}
