//go:build overlay

package overlay

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

const seeds, processes = 40, 4

var (
	process   = flag.Int("process", -1, "let TestIdiomsRepeat print the runs of this one of its processes")
	allFaults = sim.Config{Faults: sim.AllFaults | sim.AppFaults}
)

func TestIdiomsPass(t *testing.T) {
	for _, idiom := range idioms {
		t.Run(idiom.name, func(t *testing.T) {
			t.Parallel()
			simtest.Check(t, sim.Config{}, shopTest(idiom.run, false))
		})
	}
}

// The processes compete for the CPU. They differ in their processors, parallel tests, garbage collection, order of
// seeds and tracing.
func TestIdiomsRepeat(t *testing.T) {
	if *process >= 0 {
		printRuns(t)
		return
	}
	var runs [processes][]string
	var group errgroup.Group
	for i := range runs {
		group.Go(func() error {
			cmd := exec.Command(os.Args[0], "-test.run=^TestIdiomsRepeat$", fmt.Sprint("-process=", i))
			cmd.Env = append(os.Environ(), fmt.Sprint("GOMAXPROCS=", 1<<i), fmt.Sprint("GOGC=", 400>>i))
			out, err := cmd.CombinedOutput()
			if err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			runs[i] = regexp.MustCompile(`(?m)^run .*`).FindAllString(string(out), -1)
			slices.Sort(runs[i])
			return nil
		})
	}
	require.NoError(t, group.Wait())
	require.Len(t, runs[0], len(idioms)*seeds)
	for _, other := range runs[1:] {
		require.Equal(t, runs[0], other)
	}
	t.Logf("%d runs are equal in %d processes: %.4x", len(runs[0]), processes, sha256.Sum256(fmt.Append(nil, runs[0])))
}

func printRuns(t *testing.T) {
	cfg := allFaults
	if *process == 1 {
		cfg.Trace = io.Discard
	}
	for _, idiom := range idioms {
		t.Run(idiom.name, func(t *testing.T) {
			t.Parallel()
			for i := range seeds {
				seed := (i + *process*seeds/processes) % seeds
				r := simtest.Try(t, cfg, uint64(seed), shopTest(idiom.run, true))
				assert.NotZero(t, r.Hash)
				story := sha256.Sum256(fmt.Append(nil, r.Transcript.Transactions))
				fmt.Printf("run %s %d: %x %.8x %v\n", idiom.name, seed, r.Hash, story, r.Failed())
			}
		})
	}
}
