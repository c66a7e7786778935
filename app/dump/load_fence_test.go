package dump

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/mvcc"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// lateness is how long after its failure a lost request arrives.
const lateness = 3 * time.Minute

// loseRequests breaks the connections of the next n requests of a command, and lets them arrive late.
func loseRequests(w *simtest.World, verb ports.Verb, n int) {
	w.Intercept(verb, func(x *sim.Exchange) {
		if n--; n >= 0 {
			x.Fail(ports.CauseConnection)
			x.Delay(lateness)
		}
	})
}

// outlastsLateRequests overwrites the keys of a load, and reports whether the new values survive its lost requests.
func outlastsLateRequests(w *simtest.World, db *app.Client, keys data) bool {
	newer := data{}
	for k := range keys {
		newer[k] = "newer"
	}
	store(w, db, true, newer)
	time.Sleep(2 * lateness)
	stored := contents(w, db, true)
	for k := range keys {
		if stored[k] != "newer" {
			return false
		}
	}
	return true
}

func regionCount(w *simtest.World) (n int) {
	w.Do(func(world *sim.World) { n = len(world.Regions()) })
	return n
}

func TestRawLoadOutlastsACrash(t *testing.T) {
	simulate(t, sim.Config{RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		w.Script("crash verb=RawBatchPut nth=2")
		report, err := Load(w.Context(), db, file(dumpText(numbered(2000), true)), LoadOptions{})
		w.NoErr(err)
		require.Equal(w, [2]int64{2000, 0}, [2]int64{report.Written, report.InDoubt})
		require.Equal(w, numbered(2000), contents(w, db, true))
	})
}

func TestRawLoadFencesLostBatches(t *testing.T) {
	encoded := mvcc.AppendEncoded(nil, []byte("a"))
	for name, c := range map[string]struct {
		cfg          sim.Config
		opts         LoadOptions
		lost, splits int
	}{
		"one batch":                  {cfg: sim.Config{RawKeys: true}, lost: 1, splits: 1},
		"one batch, again and again": {cfg: sim.Config{RawKeys: true}, lost: 5, splits: 5},
		"many batches at once": {
			cfg: sim.Config{RawKeys: true}, opts: LoadOptions{chunkSize: 1}, lost: 20, splits: 1,
		},
		"a start that looks encoded": {cfg: sim.Config{RawKeys: true, Splits: [][]byte{encoded}}, lost: 1, splits: 1},
		"a start that is the first key": {
			cfg: sim.Config{RawKeys: true, Splits: [][]byte{[]byte("k0000")}}, lost: 1, splits: 1,
		},
		"a keyspace": {cfg: sim.Config{API: sim.APIV2}, lost: 2, splits: 2},
	} {
		simulate(t, c.cfg, 1, func(w *simtest.World, db *app.Client) {
			if c.cfg.API == sim.APIV2 {
				db = w.Client("tenant", app.WithKeyspace("DEFAULT"))
			}
			regions := regionCount(w)
			loseRequests(w, ports.VerbRawBatchPut, c.lost)
			report, err := Load(w.Context(), db, file(dumpText(numbered(20), true)), c.opts)
			require.NoError(w, err, name)
			require.EqualValues(w, 20, report.Written, name)
			require.Equal(w, regions+c.splits, regionCount(w), name)
			require.True(w, outlastsLateRequests(w, db, numbered(20)), name)
		})
	}
}

func TestRawLoadFencesLostDeletes(t *testing.T) {
	simulate(t, sim.Config{RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, true, data{"old": "v"})
		loseRequests(w, ports.VerbRawBatchDelete, 1)
		report, err := Load(w.Context(), db, file(dumpText(data{"k": "v"}, true)), LoadOptions{Replace: true})
		w.NoErr(err)
		require.EqualValues(w, 1, report.Deleted)
		require.True(w, outlastsLateRequests(w, db, data{"old": ""}))
	})
}

func TestRawLoadSplitsNoRegionThatHasChanged(t *testing.T) {
	for name, change := range map[string]func(*sim.World) bool{
		"split": func(w *sim.World) bool { return w.Split([]byte("k0010")) },
		"merge": func(w *sim.World) bool { return w.Merge(w.Regions()[0].ID, w.Regions()[1].ID) },
	} {
		simulate(t, sim.Config{RawKeys: true, Splits: [][]byte{[]byte("x")}}, 1, func(w *simtest.World, db *app.Client) {
			w.Intercept(ports.VerbSplitRegion, func(*sim.Exchange) { w.Errorf("%s: a region was split", name) })
			sent := 0
			w.Intercept(ports.VerbRawBatchPut, func(x *sim.Exchange) {
				if sent++; sent == 1 {
					x.Delay(lateness)
				}
			})
			time.AfterFunc(time.Second, func() { w.Do(func(world *sim.World) { require.True(w, change(world), name) }) })
			_, err := Load(w.Context(), db, file(dumpText(numbered(20), true)), LoadOptions{})
			require.NoError(w, err, name)
			require.True(w, outlastsLateRequests(w, db, numbered(20)), name)
		})
	}
}

// A request that has failed with StaleCommand or RegionNotFound is in the Raft log before the next one, or never.
func TestRawLoadSplitsOnlyIfACopyMayArriveLate(t *testing.T) {
	for kind, splits := range map[ports.FaultKind]int{
		ports.FaultNotLeader: 0, ports.FaultEpochNotMatch: 0, ports.FaultStaleCommand: 0, ports.FaultRegionNotFound: 0,
		ports.FaultUndeterminedResult: 4, ports.FaultOther: 4,
	} {
		for _, verb := range []ports.Verb{ports.VerbRawBatchPut, ports.VerbRawBatchDelete} {
			simulate(t, sim.Config{RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
				w.NoErr(db.Raw().Put(w.Context(), []byte("old"), []byte("v")))
				sent := 0
				w.Intercept(verb, func(x *sim.Exchange) {
					if sent++; sent <= 4 {
						x.AnswerRegionError(ports.RegionFault{Kind: kind})
					}
				})
				_, err := Load(w.Context(), db, file(dumpText(data{"k": "v"}, true)), LoadOptions{Replace: true})
				require.NoError(w, err, "%v, %v", kind, verb)
				require.Equal(w, 1+splits, regionCount(w), "%v, %v", kind, verb)
			})
		}
	}
}

func TestUnorderedRawLoadResendsWithoutASplit(t *testing.T) {
	simulate(t, sim.Config{RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
		loseRequests(w, ports.VerbRawBatchPut, 1)
		opts := LoadOptions{RawOptions: []app.RawOption{app.Unordered()}}
		_, err := Load(w.Context(), db, file(dumpText(data{"k": "v"}, true)), opts)
		w.NoErr(err)
		require.Equal(w, 1, regionCount(w))
		require.False(w, outlastsLateRequests(w, db, data{"k": ""}))
	})
}

// The load is run again, as its error advises.
func TestFailedRawLoadLeavesNoLateWrite(t *testing.T) {
	for name, fail := range map[string]func(*simtest.World, context.CancelFunc){
		"every copy is lost": func(w *simtest.World, _ context.CancelFunc) {
			loseRequests(w, ports.VerbRawBatchPut, 1+maxResends)
		},
		"cancelled": func(w *simtest.World, cancel context.CancelFunc) {
			stop := w.Intercept(ports.VerbRawBatchPut, func(x *sim.Exchange) { x.Delay(lateness) })
			time.AfterFunc(time.Second, func() {
				stop()
				cancel()
			})
		},
	} {
		simulate(t, sim.Config{RawKeys: true}, 1, func(w *simtest.World, db *app.Client) {
			ctx, cancel := context.WithCancel(w.Context())
			defer cancel()
			fail(w, cancel)
			var failure *LoadError
			_, err := Load(ctx, db, file(dumpText(numbered(20), true)), LoadOptions{})
			require.ErrorAs(w, err, &failure, name)
			require.EqualValues(w, 20, failure.InDoubt, name)
			require.False(w, failure.MayArriveLate, name)
			_, err = Load(w.Context(), db, file(dumpText(numbered(20), true)), LoadOptions{})
			require.NoError(w, err, name)
			require.True(w, outlastsLateRequests(w, db, numbered(20)), name)
		})
	}
}

func TestRawLoadEndsIfItCannotFence(t *testing.T) {
	for name, bounds := range map[string][][]byte{
		"a region of one key": {[]byte("k"), []byte("k\x00")}, "splits are lost": nil,
	} {
		simulate(t, sim.Config{RawKeys: true, Splits: bounds}, 1, func(w *simtest.World, db *app.Client) {
			w.Intercept(ports.VerbSplitRegion, func(x *sim.Exchange) { x.FailUnsent(ports.CauseConnection) })
			loseRequests(w, ports.VerbRawBatchPut, 1)
			var failure *LoadError
			_, err := Load(w.Context(), db, file(dumpText(data{"k": "v"}, true)), LoadOptions{})
			require.ErrorAs(w, err, &failure, name)
			require.True(w, failure.MayArriveLate, name)
			require.Equal(w, app.Unknown, app.OutcomeOf(err), name)
			require.ErrorContains(w, err, "its region could not be split", name)
			require.ErrorContains(w, err, "1 more may have been, or may still be", name)
		})
	}
}

func TestSplitKeyLiesInsideItsRange(t *testing.T) {
	bound := rapid.SliceOfN(rapid.SampledFrom([]byte{0, 1, 2, 0xfe, 0xff}), 0, 4)
	rapid.Check(t, func(t *rapid.T) {
		r := app.KeyRange{Start: bound.Draw(t, "start"), End: bound.Draw(t, "end")}
		if r.Empty() {
			r.Start, r.End = r.End, nil
		}
		at, ok := splitKeyOf(r)
		require.Equal(t, !bytes.Equal(r.End, append(bytes.Clone(r.Start), 0)), ok)
		require.True(t, !ok || r.Contains(at) && !bytes.Equal(at, r.Start), "%x", at)
	})
}
