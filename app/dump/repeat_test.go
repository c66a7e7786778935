package dump

import (
	"context"
	"flag"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
)

// requireRepeats runs a test with -sim.check on four threads. Unless -sim.seeds is given, it runs few seeds.
func requireRepeats(t *testing.T, cfg sim.Config, test simtest.Test) {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	for name, value := range map[string]string{"sim.check": "true", "sim.seeds": fmt.Sprint(seeds(4))} {
		if f := flag.Lookup(name); f.Value.String() == f.DefValue {
			require.NoError(t, f.Value.Set(value))
			defer func() { require.NoError(t, f.Value.Set(f.DefValue)) }()
		}
	}
	simtest.Run(t, cfg, test)
}

// largePairs returns every step-th of the first n pairs, whose values have 15 kB of a letter.
func largePairs(n, step int, letter string) data {
	d := data{}
	for i := 0; i < n; i += step {
		d[fmt.Sprintf("k%04d", i)] = strings.Repeat(letter, 15_000)
	}
	return d
}

// The input has three chunks, so that several writers work. With a stored pair, the load also compares.
func TestConcurrentLoadRepeatsFromItsSeed(t *testing.T) {
	text := dumpText(largePairs(100, 1, "v"), false)
	for name, c := range map[string]struct {
		opts   LoadOptions
		stored data
	}{
		"without splits": {opts: LoadOptions{RegionSize: -1}},
		"with splits":    {opts: LoadOptions{RegionSize: 100 << 10}},
		"spooled":        {opts: LoadOptions{RegionSize: 1 << 20, Parallel: 3, chunkSize: 20 << 10}},
		"resumed":        {LoadOptions{RegionSize: 100 << 10}, largePairs(100, 4, "v")},
		"restore":        {LoadOptions{RegionSize: 100 << 10, Replace: true}, largePairs(130, 2, "o")},
		"atomic restore": {LoadOptions{Replace: true, Atomic: true}, largePairs(130, 2, "o")},
	} {
		t.Run(name, func(t *testing.T) {
			c.opts.TempDir = t.TempDir()
			requireRepeats(t, sim.Config{Splits: splitsAt("k0030", "k0060", "k0090")}, func(w *simtest.World, db *app.Client) {
				store(w, db, false, c.stored)
				w.Go("load", func(ctx context.Context) error {
					report, err := Load(ctx, db, file(text), c.opts)
					require.EqualValues(w, 100, report.Written+report.Existing)
					return err
				})
				w.Wait()
			})
		})
	}
}

// Each region exceeds the memory of its queue, so that readers wait for the consumer or spill. With two readers, the
// last region waits for a reader.
func TestConcurrentDumpRepeatsFromItsSeed(t *testing.T) {
	pairs := largePairs(450, 1, "v")
	for _, parallel := range []int{2, 8} {
		t.Run(fmt.Sprint(parallel, " readers"), func(t *testing.T) {
			opts := WriteOptions{Parallel: parallel, TempDir: t.TempDir()}
			requireRepeats(t, sim.Config{Splits: splitsAt("k0150", "k0300")}, func(w *simtest.World, db *app.Client) {
				store(w, db, false, pairs)
				w.Go("dump", func(ctx context.Context) error {
					report, err := Write(ctx, db, io.Discard, opts)
					require.EqualValues(w, len(pairs), report.Keys)
					return err
				})
				w.Wait()
			})
		})
	}
}
