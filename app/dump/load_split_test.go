package dump

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

func TestRegionsAreSplitFirstAndFailedScatterIsWarning(t *testing.T) {
	for _, raw := range []bool{false, true} {
		simulate(t, sim.Config{RawKeys: raw, Stores: 2, MaxReplicas: 3}, 1, func(w *simtest.World, db *app.Client) {
			var phases []string
			report, err := Load(w.Context(), db, file(dumpText(numbered(9), raw)), LoadOptions{
				RegionSize: 36, OnProgress: func(r LoadReport) { phases = append(phases, r.Phase.String()) },
			})
			w.NoErr(err)
			require.Equal(w, []string{"verifying", "splitting", "writing"}, phases)
			require.Len(w, report.Warnings, 1)
			require.ErrorIs(w, report.Warnings[0], app.ErrRejected)
			var starts []string
			for region, err := range db.Admin().Regions(w.Context(), app.KeyRange{}) {
				w.NoErr(err)
				starts = append(starts, string(region.Range.Start))
			}
			require.Equal(w, []string{"", "k0003", "k0006"}, starts)
			require.Equal(w, numbered(9), contents(w, db, raw))
		})
	}
}

func TestSplitKeysStayFewAndEvenlySpaced(t *testing.T) {
	s := splitKeys{stride: 1}
	for i := range int64(5 * maxSplits) {
		s.offer(fmt.Append(nil, i), i, i)
	}
	require.Len(t, s.keys, 5*maxSplits/8-1)
	for i, k := range s.keys {
		require.Equal(t, fmt.Sprint(8*(i+1)), string(k.key))
	}
}

func TestRegionsStopGrowing(t *testing.T) {
	const terabyte = 1 << 40
	for first, last := range map[int64]int64{defaultRegionSize: maxRegionSize, 3 << 20: 48 << 20, 1 << 30: 1 << 30} {
		s := splitKeys{stride: first}
		for offset := int64(0); offset <= terabyte; offset += 1 << 20 {
			s.offer(nil, offset, offset)
		}
		require.Equal(t, last, s.stride)
		require.Len(t, s.keys, int(terabyte/last))
	}
}

// pairSize is the size of each pair of sized.
const pairSize = 100

// sized returns the pairs of numbered from the index start up to end, with a size of pairSize.
func sized(start, end int) data {
	d := data{}
	for i := start; i < end; i++ {
		d[fmt.Sprintf("k%04d", i)] = strings.Repeat("v", pairSize-len("k0000"))
	}
	return d
}

// loadModes has the ways to load into a range that has keys.
var loadModes = map[string]LoadOptions{
	"plain": {}, "atomic": {Atomic: true}, "overwrite": {Overwrite: true}, "replace": {Replace: true, All: true},
	"raw": {Raw: true}, "raw replace": {Raw: true, Replace: true, All: true},
}

// onScatter calls f with the index of the first key of each region that a client asks PD to scatter.
func onScatter(w *simtest.World, f func(first int)) {
	w.Do(func(world *sim.World) {
		world.InterceptPD(func(x *sim.PDExchange) {
			if x.Admin == nil || x.Admin.Kind != ports.AdminScatter {
				return
			}
			for _, id := range x.Admin.Regions {
				region, _ := world.Region(id)
				first, err := strconv.Atoi(string(region.Range.Start[1:5]))
				require.NoError(w, err)
				f(first)
			}
		})
	})
}

func TestOnlyNearlyEmptyRegionsAreScattered(t *testing.T) {
	pairs, stored := sized(0, 100), sized(22, 25) // more than a tenth of the region from k0020
	maps.Copy(stored, sized(0, 1))
	maps.Copy(stored, sized(65, 67))
	maps.Copy(stored, sized(99, 100))
	for name, opts := range loadModes {
		simulate(t, sim.Config{RawKeys: opts.Raw}, 1, func(w *simtest.World, db *app.Client) {
			store(w, db, opts.Raw, stored)
			scattered := map[int]bool{}
			onScatter(w, func(first int) { scattered[first/20] = true })
			opts.RegionSize = 20 * pairSize
			report, err := Load(w.Context(), db, file(rowsOf(pairs)), opts)
			w.NoErr(err)
			require.Empty(w, report.Warnings, name)
			require.Equal(w, 4, report.Splits, name)
			require.Equal(w, []int{2, 3}, slices.Sorted(maps.Keys(scattered)), name)
			require.Equal(w, pairs, contents(w, db, opts.Raw), name)
		})
	}
}

// The last region of a wave extends to the end of an existing region.
func TestWaveDoesNotScatterTheDataAfterIt(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		store(w, db, false, sized(250, 300))
		scattered := 0
		onScatter(w, func(first int) {
			scattered++
			require.Less(w, first, 250)
			require.NotEqual(w, 192, first, "the first wave ends here")
		})
		_, err := Load(w.Context(), db, file(rowsOf(sized(0, 300))), LoadOptions{RegionSize: 4 * pairSize, Parallel: 1})
		w.NoErr(err)
		require.Equal(w, 60, scattered)
	})
}

// The keys of a service follow the range in the same region, which PD refuses to scatter because it is hot.
func TestRegionAfterTheRangeIsNotScattered(t *testing.T) {
	pairs, service := sized(0, 300), data{"service": "1"}
	for name, opts := range loadModes {
		for _, loaded := range []int{0, 1} {
			simulate(t, sim.Config{RawKeys: opts.Raw}, 1, func(w *simtest.World, db *app.Client) {
				store(w, db, opts.Raw, service)
				if loaded > 0 {
					store(w, db, opts.Raw, sized(0, loaded))
				}
				scattered := 0
				w.Do(func(world *sim.World) {
					world.InterceptPD(func(x *sim.PDExchange) {
						if x.Admin == nil || x.Admin.Kind != ports.AdminScatter {
							return
						}
						for _, id := range x.Admin.Regions {
							scattered++
							if region, _ := world.Region(id); region.Range.Contains([]byte("service")) {
								x.OnReply(func(reply *sim.PDReply) { reply.Admin.Failed = append(reply.Admin.Failed, id) })
							}
						}
					})
				})
				opts.RegionSize, opts.Parallel = 4*pairSize, 1
				opts.All, opts.Range = false, app.KeyRange{Start: []byte("k"), End: []byte("l")}
				report, err := Load(w.Context(), db, file(rowsOf(pairs)), opts)
				w.NoErr(err)
				require.Empty(w, report.Warnings, name)
				require.Equal(w, report.Splits-2, scattered, "%s: all regions but the last of two waves", name)
			})
		}
	}
}

// Without the split at a wave's last key, the region before that key holds the keys after the range.
func TestWaveWithAFailedSplitScattersNothing(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		w.Intercept(ports.VerbSplitRegion, func(x *sim.Exchange) {
			if keys := x.Request.(*ports.SplitRegionRequest).Keys; string(keys[0]) == "k0080" {
				x.AnswerMalformed()
			}
		})
		onScatter(w, func(first int) { w.Errorf("the region from key %d is scattered", first) })
		report, err := Load(w.Context(), db, file(rowsOf(sized(0, 100))), LoadOptions{RegionSize: 20 * pairSize})
		w.NoErr(err)
		require.Len(w, report.Warnings, 1)
		require.Equal(w, 3, report.Splits)
	})
}

func TestLoadBesideOneKeyUsesAllStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, wall, err := embed.Open(sim.Config{Stores: 12})
		require.NoError(t, err)
		defer db.Close(context.Background())
		for _, n := range []int{1, 200} {
			_, err := Load(t.Context(), db, file(rowsOf(sized(0, n))), LoadOptions{RegionSize: 6 * pairSize})
			require.NoError(t, err)
		}
		time.Sleep(10 * time.Second) // in virtual time, PD finishes its moves
		stores := map[ports.StoreID]bool{}
		wall.Do(func(w *sim.World) {
			for _, region := range w.Regions() {
				for _, peer := range region.Peers {
					stores[peer.Store] = true
				}
			}
		})
		require.GreaterOrEqual(t, len(stores), 9)
	})
}

// A region is split before the load writes to it, but only shortly before, also if much of the input already exists.
func TestSplitsPrecedeTheWritesByLittle(t *testing.T) {
	const regionKeys, waveKeys = 4, 128 // with one writer
	pairs := sized(0, 700)
	for name, opts := range loadModes {
		for _, loaded := range []int{0, 400} {
			simulate(t, sim.Config{RawKeys: opts.Raw}, 1, func(w *simtest.World, db *app.Client) {
				if loaded > 0 {
					store(w, db, opts.Raw, sized(0, loaded))
				}
				read, last := 0, 0
				onScatter(w, func(first int) {
					require.LessOrEqual(w, first-read, 2*waveKeys, name)
					last = max(last, first)
				})
				opts.RegionSize, opts.Parallel, opts.chunkSize = regionKeys*pairSize, 1, 16*pairSize
				opts.OnProgress = func(r LoadReport) {
					read = 0
					if r.Phase == Writing {
						read = int(r.Read)
					}
					if read > loaded {
						require.GreaterOrEqual(w, last, min(read+waveKeys/4, len(pairs)-2*regionKeys), name)
					}
				}
				_, err := Load(w.Context(), db, file(rowsOf(pairs)), opts)
				w.NoErr(err)
				require.Equal(w, len(pairs)-2*regionKeys, last, name)
				require.Equal(w, pairs, contents(w, db, opts.Raw), name)
			})
		}
	}
}

func TestOnlyTheFirstFailedWaveIsAWarning(t *testing.T) {
	simulate(t, sim.Config{Stores: 2, MaxReplicas: 3}, 1, func(w *simtest.World, db *app.Client) {
		report, err := Load(w.Context(), db, file(rowsOf(sized(0, 150))), LoadOptions{RegionSize: pairSize, Parallel: 1})
		w.NoErr(err)
		require.Len(w, report.Warnings, 1)
		require.Equal(w, 149, report.Splits)
	})
}

func TestHugeRegionSizeSplitsNothing(t *testing.T) {
	simulate(t, sim.Config{}, 1, func(w *simtest.World, db *app.Client) {
		report, err := Load(w.Context(), db, file(rowsOf(numbered(9))), LoadOptions{RegionSize: math.MaxInt64})
		w.NoErr(err)
		require.Zero(w, report.Splits)
	})
}
