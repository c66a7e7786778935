// Package planted measures how many bugs of applications simtest.Check finds. Each program has one bug, and a corrected
// twin. The faulty program must fail with its own check, and the twin must pass. Without -all, only two programs run.
package planted

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

var (
	all       = flag.Bool("all", false, "run every program, the faulty ones in five blocks of seeds")
	seeded    = flag.Bool("seeded", false, "with -all, also run the programs that need cmd/simtest")
	withBug   = flag.Bool("bug", false, "let TestProgram run the faulty programs instead of their twins")
	firstSeed = flag.Uint64("first", 0, "the first seed of TestProgram")
)

type program struct {
	name string
	raw  bool
	test func(w *simtest.World, db *tikvx.Client, bug bool)
}

// selected returns the programs of a list that are to run.
func selected(list []program) []program {
	return slices.DeleteFunc(slices.Clone(list), func(p program) bool {
		return !*all && p.name != "readerror" && p.name != "crash"
	})
}

// TestProgram is the test that a user would write.
func TestProgram(t *testing.T) {
	list := slices.Concat(programs, reported)
	if *seeded {
		list = append(list, ordinary...)
	}
	for _, p := range selected(list) {
		t.Run(p.name, func(t *testing.T) {
			simtest.Check(t, sim.Config{RawKeys: p.raw, Seed: *firstSeed}, func(w *simtest.World, db *tikvx.Client) {
				p.test(w, db, *withBug)
			})
		})
	}
}

func TestBugsAreFound(t *testing.T) {
	t.Run("everyday", func(t *testing.T) { requireScore(t, programs, 59.0/60) })
	if *all {
		t.Run("reported", func(t *testing.T) { requireScore(t, reported, 0.9) })
	}
	if *all && *seeded {
		t.Run("ordinary", func(t *testing.T) { requireScore(t, ordinary, 1) })
		t.Run("repeat", requireRepeats)
	}
}

// requireScore runs the faulty programs in blocks of 20 seeds, and requires that a share of the blocks find the bug.
func requireScore(t *testing.T, list []program, share float64) {
	blocks, tried, found := 1, 0, 0
	if *all {
		blocks = 5
	}
	for _, p := range selected(list) {
		for block := range blocks {
			tried++
			if finds(t, p, block) {
				found++
			}
		}
	}
	t.Logf("found %d of %d", found, tried)
	require.GreaterOrEqual(t, float64(found)/float64(tried), share)
}

// finds reports whether a block of seeds finds a program's bug. The test is meant to fail, so it gets a process of its
// own.
func finds(t *testing.T, p program, block int) bool {
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(self, "-test.run=^TestProgram$/^"+p.name+"$", "-test.failfast", "-all", "-bug", "-sim.shrink=0",
		"-sim.seeds=20", fmt.Sprint("-first=", 20*block), fmt.Sprint("-seeded=", *seeded))
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), "TMPDIR="+cmd.Dir, fmt.Sprint("GOMAXPROCS=", 1+7*(block%2)))
	out, err := cmd.CombinedOutput()
	if err == nil {
		t.Logf("%s: block %d misses the bug", p.name, block)
		return false
	}
	if *seeded {
		assert.NotContains(t, string(out), "not repeat", p.name)
	}
	assert.NotRegexp(t, `of 10 repetitions, \d failed`, string(out), p.name)
	return assert.True(t, strings.Contains(string(out), "WRONG"), "%s fails, but not with its check: %s", p.name, out)
}
