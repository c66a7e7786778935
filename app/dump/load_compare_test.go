package dump

import (
	"fmt"
	"io"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/dumpfile"
	"github.com/tikvx/tikvx/ports"
)

func TestRepeatedLoadReadsExistingPairsOnce(t *testing.T) {
	pairs, stored := sized(0, 40), sized(0, 9)
	maps.Copy(stored, sized(12, 13))
	maps.Copy(stored, sized(20, 40))
	for _, raw := range []bool{false, true} {
		for _, form := range inputForms(pairs, raw) {
			simulate(t, sim.Config{RawKeys: raw}, 1, func(w *simtest.World, db *app.Client) {
				store(w, db, raw, stored)
				for _, verb := range []ports.Verb{ports.VerbBatchGet, ports.VerbRawBatchGet} {
					w.Intercept(verb, func(*sim.Exchange) { w.Errorf("the load reads keys again") })
				}
				report, err := Load(w.Context(), db, form.reader(), LoadOptions{Raw: raw, chunkSize: smallChunk})
				w.NoErr(err)
				require.Equal(w, [2]int64{10, 30}, [2]int64{report.Written, report.Existing})
				require.Equal(w, pairs, contents(w, db, raw))
			})
		}
	}
}

func TestAtomicLoadWritesAKeyThatWasDeletedAfterTheComparison(t *testing.T) {
	pairs := numbered(5)
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, false, numbered(3))
		report, err := Load(w.Context(), db, file(rowsOf(pairs)), LoadOptions{Atomic: true, Confirm: func(LoadReport) error {
			tx, err := db.Begin(w.Context())
			w.NoErr(err)
			w.NoErr(tx.Delete([]byte("k0001")))
			_, err = tx.Commit(w.Context())
			return err
		}})
		w.NoErr(err)
		require.Equal(w, [2]int64{3, 2}, [2]int64{report.Written, report.Existing})
		require.Equal(w, pairs, contents(w, db, false))
	})
}

func TestComparisonRenewsItsReadTimestamp(t *testing.T) {
	pairs := numbered(200)
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, false, pairs)
		var timestamps []ports.Timestamp
		w.Intercept(ports.VerbScan, func(x *sim.Exchange) {
			if scan := x.Request.(*ports.ScanRequest); !scan.KeyOnly {
				timestamps = append(timestamps, scan.TS)
				x.Delay(maxSnapshotAge * 2 / 3)
			}
		})
		_, err := Load(w.Context(), db, file(rowsOf(pairs)), LoadOptions{DryRun: true})
		w.NoErr(err)
		require.Len(w, timestamps, 3)
		require.Equal(w, timestamps[0], timestamps[1])
		require.Greater(w, timestamps[2], timestamps[1])
	})
}

// Every second pair exists. Beyond maxRuns of them, the writers must look for each one.
func TestFoundPairsAreSkippedOrLookedUp(t *testing.T) {
	const pairs = 2*maxRuns + 100
	keyOf := func(i int) []byte { return fmt.Appendf(nil, "%07d", i) }
	var found foundPairs
	for i := range pairs {
		found.add(keyOf(i), i%2 == 0, true)
	}
	require.Len(t, found.runs, maxRuns)
	next, missing, lookedUp := 0, 0, 0
	input := dumpfile.SourceFunc(func() (dumpfile.Pair, error) {
		if next == pairs {
			return dumpfile.Pair{}, io.EOF
		}
		next++
		return dumpfile.Pair{Key: keyOf(next - 1), Line: next - 1}, nil
	})
	require.NoError(t, dumpfile.Drain(found.skip(input), func(p dumpfile.Pair) error {
		if p.Line%2 == 1 {
			missing++
		} else {
			require.True(t, found.mayInclude([]dumpfile.Pair{p}))
			lookedUp++
		}
		return nil
	}))
	require.Equal(t, pairs/2, missing)
	require.EqualValues(t, pairs/2, int64(lookedUp)+found.skipped)
}
