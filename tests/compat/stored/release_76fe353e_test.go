package stored

// The files of release 76fe353e, in the folder of that name: the transcripts of two failures of one test.

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// Run replays <test>.log and <test>~<hash>.log. Only these files have seeds from 1000 and from 2000. The release has
// named the files after this test, which must therefore keep its name.
func TestNinthTranscripts(t *testing.T) {
	stored, err := filepath.Abs(file("76fe353e"))
	ok(t, err)
	t.Chdir(t.TempDir())
	sims := filepath.Join("testdata", "sim")
	doors := map[uint64]int{}
	test := func(w *simtest.World, _ *tikvx.Client) {
		w.Go("guest", func(context.Context) error {
			doors[w.Seed()] = w.Choose(4)
			return nil
		})
		w.Wait()
	}
	ok(t, os.CopyFS(sims, os.DirFS(stored)))
	simtest.Run(t, sim.Config{}, test)
	replayed := map[uint64]int{}
	for seed, door := range doors {
		if seed >= 1000 {
			replayed[seed/1000] = door
		}
	}
	equal(t, "the doors", fmt.Sprint(replayed), "map[1:1 2:2]")
}
