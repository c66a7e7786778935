package query_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
)

// Some of eight regions are cached, and some of those have since been merged or split. Locate yields each key once and
// in order, and asks PD only if a region is missing.
func TestLocateCombinesCachedAndLoadedRegions(t *testing.T) {
	for _, x := range []struct {
		// cached has a key of each cached region. merged has a key of each of two regions that merge afterwards.
		cached, merged, split, ranges, want string
		loads                               bool
	}{
		{"A", "", "", "A B C D E F", "{ a} [{A B} {C D} {E F}]", false},
		{"A a b", "", "", "A B G c", "{ a} [{A B} {G a}], {a b} [{a b}], {b c} [{b c}]", false},
		{"", "", "", "a c", "{a b} [{a b}], {b c} [{b c}]", true},
		{"a", "", "", "a d", "{a b} [{a b}], {b c} [{b c}], {c d} [{c d}]", true},
		{"b", "", "", "a d", "{a b} [{a b}], {b c} [{b c}], {c d} [{c d}]", true},
		{"c", "", "", "a d", "{a b} [{a b}], {b c} [{b c}], {c d} [{c d}]", true},
		{"a e", "", "", "a c e g", "{a b} [{a b}], {b c} [{b c}], {e f} [{e f}], {f g} [{f g}]", true},
		// A loaded region covers a cached one, which lies after or before the first missing key.
		{"b", "a b", "", "a d", "{a c} [{a c}], {c d} [{c d}]", true},
		{"a", "a b", "", "a d", "{a b} [{a b}], {a c} [{b c}], {c d} [{c d}]", true},
		// Loaded regions overlap a cached one in part.
		{"e", "d e", "e1", "d g", "{d e1} [{d e1}], {e1 f} [{e1 f}], {f g} [{f g}]", true},
	} {
		var cfg sim.Config
		for k := range slices.Chunk([]byte("abcdefg"), 1) {
			cfg.Splits = append(cfg.Splits, k)
		}
		withDirect(t, cfg, func(w *directWorld) {
			for k := range strings.FieldsSeq(x.cached) {
				w.regionOf(k)
			}
			if source, target, ok := strings.Cut(x.merged, " "); ok {
				regions := w.Regions()[1:] // the first of these starts at "a"
				w.True(w.Merge(regions[source[0]-'a'].ID, regions[target[0]-'a'].ID))
				w.task.Sleep(10 * time.Second)
			}
			if x.split != "" {
				w.True(w.Split([]byte(x.split)))
				w.task.Sleep(10 * time.Second)
			}
			w.lookups = 0
			w.Equal(x.want, strings.Join(cuts(w.locate(strings.Fields(x.ranges)...)), ", "), "%+v", x)
			w.Equal(x.loads, w.lookups > 0, "%+v", x)
		})
	}
}

func TestLocateOfManyRangesNeedsFewQueries(t *testing.T) {
	const n = 20_000
	bounds := make([]string, 2*n)
	for i := range bounds {
		bounds[i] = fmt.Sprintf("%c%06d", 'a'+26*i/len(bounds), i)
	}
	withDirect(t, sim.Config{}, func(w *directWorld) {
		pieces, ranges := w.locate(bounds...), 0
		for _, p := range pieces {
			ranges += len(p.Ranges)
		}
		w.InDelta(n, ranges, 2, "each of the two region bounds may cut a range")
		w.Len(pieces, 3)
		w.Equal(1, w.lookups)
	})
}
