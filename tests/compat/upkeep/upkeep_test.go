// Package upkeep looks after a cluster without TiDB, as docs/operations.md says: garbage, regions, ranges and
// flashback. Written against 16f36704.
package upkeep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

// once runs a test on a cluster without faults, in virtual time.
func once(t *testing.T, test simtest.Test) {
	t.Helper()
	for _, f := range simtest.Try(t, sim.Config{Stores: 5}, 1, test).Failures {
		t.Errorf("%s\n%s", f, f.Trace)
	}
}

func is(w *simtest.World, err, want error) {
	if !errors.Is(err, want) {
		w.Errorf("%v, want %v", err, want)
	}
}

// fill gives 30 keys behind a prefix a value, and returns a snapshot that has them.
func fill(w *simtest.World, db *tikvx.Client, prefix, value string) *tikvx.Snapshot {
	w.NoErr(db.Update(w.Context(), func(_ context.Context, tx *tikvx.Txn) (err error) {
		for i := range 30 {
			err = errors.Join(err, tx.Put(fmt.Appendf(nil, "%s%02d", prefix, i), []byte(value)))
		}
		return err
	}))
	time.Sleep(time.Second)
	return present(w, db)
}

func present(w *simtest.World, db *tikvx.Client) *tikvx.Snapshot {
	snap, err := db.Snapshot(w.Context())
	w.NoErr(err)
	return snap
}

// has expects how often each value is there, as fmt prints a map.
func has(w *simtest.World, snap *tikvx.Snapshot, want string) {
	values := map[string]int{}
	for kv, err := range snap.Scan(w.Context()) {
		w.NoErr(err)
		values[string(kv.Value)]++
	}
	if got := fmt.Sprint(values); got != "map["+want+"]" {
		w.Errorf("%s, want %s", got, want)
	}
}

func TestGarbage(t *testing.T) {
	once(t, func(w *simtest.World, db *tikvx.Client) {
		ctx, admin := w.Context(), w.Client("collector").Admin()
		collect := func(opts ...tikvx.GCOption) tikvx.GCReport {
			report, err := admin.GC(ctx, 10*time.Minute, opts...)
			w.NoErr(err)
			return report
		}
		tooOld := func(snap *tikvx.Snapshot) {
			_, err := snap.Get(ctx, []byte("k00"))
			is(w, err, tikvx.ErrTooOld)
		}
		first, held, backup := fill(w, db, "k", "first"), fill(w, db, "k", "held"), fill(w, db, "k", "backup")
		fill(w, db, "k", "last")
		hold, err := held.Hold(ctx)
		w.NoErr(err)
		w.NoErr(admin.SetBarrier(ctx, tikvx.Barrier{Name: "backup", TS: backup.TS(), TTL: 24 * time.Hour}))
		time.Sleep(20 * time.Minute)

		collect(tikvx.DryRun())
		has(w, first, "first:30")

		if report := collect(); report.SafePoint <= first.TS() || report.SafePoint > held.TS() || report.BlockedBy == "" {
			w.Errorf("with a hold at %d: %+v", held.TS(), report)
		}
		tooOld(first)
		has(w, held, "held:30")
		is(w, admin.SetBarrier(ctx, tikvx.Barrier{Name: "late", TS: first.TS(), TTL: tikvx.Forever}), tikvx.ErrTooOld)

		w.NoErr(hold.Release(ctx))
		collect()
		tooOld(held)
		has(w, backup, "backup:30")
		state, err := admin.GCState(ctx)
		w.NoErr(err)
		ofBackup := func(b tikvx.Barrier) bool { return b.Name == "backup" && b.TS == backup.TS() }
		if state.SafePoint > backup.TS() || !slices.ContainsFunc(state.Barriers, ofBackup) {
			w.Errorf("%+v", state)
		}

		w.NoErr(admin.DeleteBarrier(ctx, "backup"))
		if report := collect(); report.SafePoint <= backup.TS() || report.BlockedBy != "" {
			w.Errorf("without barriers: %+v", report)
		}
		tooOld(backup)
		has(w, present(w, db), "last:30")

		w.Do(func(world *sim.World) { world.RegisterTiDB(true) })
		_, err = admin.GC(ctx, 10*time.Minute)
		is(w, err, tikvx.ErrBlocked)
	})
}

func TestRegions(t *testing.T) {
	once(t, func(w *simtest.World, db *tikvx.Client) {
		ctx, admin := w.Context(), db.Admin()
		keys := [][]byte{[]byte("k10"), []byte("k20"), []byte("k25")}
		for range 2 { // it can be repeated
			regions, err := admin.SplitRegions(ctx, keys, tikvx.Scatter())
			w.NoErr(err)
			beginsAt := func(r tikvx.Region, key []byte) bool { return string(r.Range.Start) == string(key) }
			if !slices.EqualFunc(regions, keys, beginsAt) {
				w.Errorf("%+v", regions)
			}
		}
		snap := fill(w, db, "k", "v")
		var starts []string
		for r, err := range admin.Regions(ctx, tikvx.KeyRange{}) {
			w.NoErr(err)
			starts = append(starts, string(r.Range.Start))
		}
		if !slices.Equal(starts, []string{"", "k10", "k20", "k25"}) {
			w.Errorf("regions begin at %q", starts)
		}
		stores, err := admin.Stores(ctx)
		if err != nil || len(stores) != 5 {
			w.Errorf("%d stores, %v", len(stores), err)
		}

		var mu sync.Mutex
		var sizes []int
		report, err := admin.ForEachRegion(ctx, tikvx.KeyRange{Start: []byte("k03"), End: []byte("k27")},
			func(ctx context.Context, part tikvx.KeyRange) error {
				n := 0
				for _, err := range snap.Scan(ctx, tikvx.Range(part.Start, part.End)) {
					if err != nil {
						return err
					}
					n++
				}
				mu.Lock()
				defer mu.Unlock()
				sizes = append(sizes, n)
				return nil
			}, tikvx.Parallel(2))
		w.NoErr(err)
		if slices.Sort(sizes); !slices.Equal(sizes, []int{2, 5, 7, 10}) || report.Regions != 4 || report.Rest != nil {
			w.Errorf("parts of %v keys, %+v", sizes, report)
		}
	})
}

func TestRangesAreDeleted(t *testing.T) {
	once(t, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		for _, prefix := range []string{"a", "b", "c", "d"} {
			fill(w, db, prefix, prefix)
		}
		before := present(w, db)
		w.NoErr(db.Update(ctx, func(ctx context.Context, tx *tikvx.Txn) error {
			w.NoErr(tx.Put([]byte("a-own"), []byte("own")))
			return tx.DeleteRange(ctx, tikvx.PrefixRange([]byte("a")))
		}))
		report, err := db.DeleteRange(ctx, tikvx.KeyRange{Start: []byte("b10"), End: []byte("c")})
		if err != nil || report.Items != 20 || report.Rest != nil {
			w.Errorf("%+v, %v", report, err)
		}
		_, err = db.Admin().DeleteRange(ctx, tikvx.PrefixRange([]byte("c")))
		w.NoErr(err)
		has(w, present(w, db), "b:10 d:30")
		has(w, before, "a:30 b:30 d:30") // only the last one takes old versions, too
	})
}

func TestFlashback(t *testing.T) {
	once(t, func(w *simtest.World, db *tikvx.Client) {
		ctx := w.Context()
		_, err := db.Admin().SplitRegions(ctx, [][]byte{[]byte("price/15")})
		w.NoErr(err)
		good := fill(w, db, "price/", "right")
		fill(w, db, "price/", "wrong")
		fill(w, db, "price/new", "wrong")
		bad := fill(w, db, "stock/", "later")
		var last tikvx.FlashbackJob
		prices := tikvx.PrefixRange([]byte("price/"))
		report, err := db.Admin().Flashback(ctx, prices, good.TS(), func(job tikvx.FlashbackJob) error {
			last = job
			return nil
		})
		if err != nil || report.Rest != nil || last.To != good.TS() || string(last.Range.Start) != "price/" {
			w.Errorf("%+v, %v, %+v", report, err, last)
		}
		has(w, present(w, db), "later:30 right:30")
		has(w, bad, "later:30 wrong:60")
		w.NoErr(db.Admin().EndFlashback(ctx, last))
		has(w, fill(w, db, "price/", "open"), "later:30 open:30")
	})
}
