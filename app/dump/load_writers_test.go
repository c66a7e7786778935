package dump

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

// spooledPairs is the number of pairs of sized for a load with the options of spooled.
const spooledPairs = 1280

// spooled returns opts with four writers, two regions, and parts of about 30 chunks of two pairs.
func spooled(opts LoadOptions, dir string) LoadOptions {
	opts.Parallel, opts.RegionSize, opts.TempDir = 4, spooledPairs/2*pairSize, dir
	opts.chunkSize = 2 * (pairSize + dumpfile.PairOverhead)
	return opts
}

func TestProgressFollowsTheWrites(t *testing.T) {
	pairs, dir := sized(0, spooledPairs), t.TempDir()
	for _, dir := range []string{dir, filepath.Join(dir, "missing")} {
		simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
			w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) { x.Delay(10 * time.Millisecond) })
			var last LoadReport
			opts := spooled(LoadOptions{}, dir)
			opts.OnProgress = func(r LoadReport) {
				if r.Phase == Writing && last.Phase == Writing {
					require.GreaterOrEqual(w, r.Read, max(last.Read, 1))
					require.LessOrEqual(w, r.Read-r.Written, int64(30))
					require.LessOrEqual(w, r.Written-last.Written, int64(20))
				}
				last = r
			}
			report, err := Load(w.Context(), db, file(rowsOf(pairs)), opts)
			w.NoErr(err)
			require.Greater(w, last.Written, int64(spooledPairs-10))
			require.Equal(w, [2]int64{spooledPairs, spooledPairs}, [2]int64{report.Read, report.Written})
			require.Empty(w, report.Warnings)
			require.Equal(w, pairs, contents(w, db, false))
		})
	}
}

// Without a directory for temporary files, the writers still work concurrently.
func TestLoadWithoutTemporaryFilesKeepsItsWriters(t *testing.T) {
	dir := t.TempDir()
	var times []time.Duration
	for _, dir := range []string{dir, filepath.Join(dir, "missing")} {
		simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
			w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) { x.Delay(100 * time.Millisecond) })
			began := time.Now()
			_, err := Load(w.Context(), db, file(rowsOf(sized(0, spooledPairs))), spooled(LoadOptions{}, dir))
			w.NoErr(err)
			times = append(times, time.Since(began))
		})
	}
	require.Less(t, times[1], times[0]*5/4)
}

func TestKilledLoadWithTemporaryFilesIsFinishedByRepeatingIt(t *testing.T) {
	pairs, dir := sized(0, spooledPairs), t.TempDir()
	for i, name := range []string{"plain", "raw", "replace", "overwrite", "raw replace"}[:seeds(5)] {
		opts, random := spooled(loadModes[name], dir), rand.New(rand.NewPCG(uint64(i), 6))
		simulate(t, sim.Config{RawKeys: opts.Raw}, uint64(i), func(w *simtest.World, db *app.Client) {
			ctx, cancel := context.WithCancel(w.Context())
			defer cancel()
			killAfter(w, "first", 100+random.IntN(400), 0, cancel)
			_, err := Load(ctx, w.Client("first", app.WithDefaultTimeout(10*time.Second)), file(rowsOf(pairs)), opts)
			require.ErrorIs(w, err, context.Canceled, name)
			report, err := Load(w.Context(), db, file(rowsOf(pairs)), opts)
			w.NoErr(err)
			require.EqualValues(w, len(pairs), report.Written+report.Existing, name)
			require.Equal(w, pairs, contents(w, db, opts.Raw), name)
		})
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

// Some reports call the client, so that writers become idle meanwhile.
func TestSimulatedLoadRepeats(t *testing.T) {
	text := rowsOf(sized(0, 200))
	for _, regionSize := range []int64{-1, 1 << 20} { // without and with temporary files
		opts, runs := spooled(LoadOptions{}, t.TempDir()), map[string]bool{}
		opts.RegionSize = regionSize
		for range 3 {
			var written []int64
			result := simtest.Try(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
				opts.OnProgress = func(r LoadReport) {
					written = append(written, r.Written)
					if r.Written > 100 {
						store(w, db, false, data{"progress": fmt.Sprint(r.Written)})
					}
				}
				_, err := Load(w.Context(), db, file(text), opts)
				w.NoErr(err)
			})
			require.Empty(t, result.Failures)
			runs[fmt.Sprint(result.Hash, written)] = true
		}
		require.Len(t, runs, 1)
	}
}

func TestPartsGrowWithTheRegions(t *testing.T) {
	for _, regionSize := range []int64{0, -1} {
		p := writerPool{loader: &loader{opts: LoadOptions{RegionSize: regionSize, Parallel: 2, TempDir: t.TempDir()}}}
		for size, part := range map[int64]int{0: 0, 4 << 30: 0, 5 << 30: 1 << 20, 33 << 30: 8 << 20, 1 << 40: 8 << 20} {
			require.Equal(t, part, p.partSize(size), size)
		}
	}
}

// The manual names 256 MiB, and 40 MiB for each writer.
func TestNamedRoomSufficesForFullParts(t *testing.T) {
	for _, writers := range []int{2, defaultWriters, maxWriters} {
		free := int64(256+40*writers) << 20
		p := writerPool{loader: &loader{opts: LoadOptions{Parallel: writers}}}
		p.opts.freeSpace = func(string) (int64, bool) { return free, true }
		for range writers + 1 { // a writer's file remains while the next part is sized
			require.Equal(t, 8<<20, p.partSize(1<<40), writers)
			free -= 8 << 20
		}
	}
}

func TestLoadWarnsOnceOfItsTemporaryDirectory(t *testing.T) {
	const kept, part = 256 << 20, spooledPairs * pairSize / 16
	dir := t.TempDir()
	missing := filepath.Join(dir, "missing")
	for name, c := range map[string]struct {
		dir            string
		free           int64
		pairs, writers int
		cause          string
	}{
		"full":                 {dir, 0, spooledPairs, 4, "too little free space"},
		"room for files alone": {dir, kept + 4*part, spooledPairs, 4, "too little free space"},
		"unusable":             {missing, 1 << 40, spooledPairs, 4, "tikvx-pages-"},
		"small but sufficient": {dir, kept + 3*4*part, spooledPairs, 4, ""},
		"small load":           {missing, 0, 40, 4, ""},
		"one writer, full":     {dir, 0, 200, 1, ""},
		"one writer, unusable": {missing, 1 << 40, 200, 1, ""},
	} {
		var log strings.Builder
		simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
			opts := spooled(LoadOptions{Logger: slog.New(slog.NewTextHandler(&log, nil))}, c.dir)
			opts.Parallel, opts.freeSpace = c.writers, func(string) (int64, bool) { return c.free, true }
			report, err := Load(w.Context(), db, file(rowsOf(sized(0, c.pairs))), opts)
			w.NoErr(err)
			require.EqualValues(w, c.pairs, report.Written, name)
		})
		if c.cause == "" {
			require.Empty(t, log.String(), name)
		} else {
			require.Regexp(t, "^.*WARN.*writing may be much slower.*"+c.cause+".*\n$", log.String(), name)
		}
	}
}
