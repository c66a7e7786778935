//go:build overlay

package overlay

import (
	"context"
	"log"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// runChild runs the calling test in a child process with the given value of -process, and returns its output.
func runChild(t *testing.T, process string, flags ...string) string {
	self, err := os.Executable()
	require.NoError(t, err)
	child := exec.Command(self, append(flags, "-test.run=^"+t.Name()+"$", "-process="+process)...)
	child.Dir = t.TempDir()
	child.Env = append(os.Environ(), "TMPDIR="+child.Dir, "SIMTEST_NOTICES=")
	out, err := child.CombinedOutput()
	require.Error(t, err, "%s", out)
	return string(out)
}

func TestOnlyTheFailingSeedPrintsItsLogs(t *testing.T) {
	ends := []func(*simtest.World){
		func(w *simtest.World) { w.Errorf("planted") },
		func(*simtest.World) { t.Error("planted") },
		func(*simtest.World) { panic("planted") },
		func(*simtest.World) { go panic("planted"); time.Sleep(time.Second) },
		func(w *simtest.World) { inHost(w, "other", func() { panic("planted") }) },
		func(*simtest.World) { log.Fatal("planted") },
	}
	if *process >= 0 {
		simtest.Run(t, sim.Config{}, testOf(func(w *simtest.World) {
			seed := w.Seed()
			w.Host("app", func(ctx context.Context) error {
				log.Printf("hello from run %d", seed)
				return idle(ctx)
			})
			time.Sleep(10 * time.Second)
			w.Sometimes("planted", *process < len(ends))
			if seed == 3 && *process < len(ends) {
				ends[*process](w)
			}
		}))
		return
	}
	for i := range ends {
		out := runChild(t, strconv.Itoa(i))
		require.Contains(t, out, "planted")
		require.Regexp(t, `the hosts printed this with seed 0x3:\n.* hello from run 3\n`, out)
		require.NotContains(t, out, "hello from run 1")
	}
	require.Regexp(t, `(?s)hello from run 1.*hello from run 3`, runChild(t, "0", "-test.v"))
	require.Regexp(t, `(?s)false in every run.*hello from run`, runChild(t, strconv.Itoa(len(ends))))
	require.NotContains(t, runChild(t, "0", "-sim.seed=3"), "the hosts printed")
}
