package table_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/table"
	"github.com/tikvx/tikvx/app/tuple"
	"github.com/tikvx/tikvx/ports"
)

// With -protocols, 50,000 records expire.
func TestSweepCost(t *testing.T) {
	n := 1000
	if *protocols {
		n = 50_000
	}
	for name, apart := range map[string]int{"one instant": 0, "100 a second": 10} {
		t.Run(name, func(t *testing.T) {
			run(t, func(w world) {
				sessions, first := declare(byEnd), w.in(time.Minute)
				all := make([]rec, n)
				for i := range all {
					all[i] = rec{ID: fmt.Sprintf("%06d", i), N: first + i*apart}
				}
				for some := range slices.Chunk(all, 1000) {
					w.do(put(sessions, some...))
				}
				sweep := func() (skipped, requests int) {
					db, before := w.Client("sweeper"), w.skipped()
					for _, verb := range []ports.Verb{ports.VerbBatchGet, ports.VerbScan, ports.VerbPrewrite, ports.VerbCommit} {
						defer w.Intercept(verb, func(*sim.Exchange) { requests++ })()
					}
					w.NoErr(sessions.Sweep(w.ctx, db))
					return w.skipped() - before, requests
				}
				var most, total, requests, calls int
				for ; w.in(0) < first+n*apart+80_000; calls++ {
					w.stepClock(10 * time.Second)
					s, r := sweep()
					most, total, requests = max(most, s), total+s, requests+r
				}
				idle, idleRequests := sweep()
				t.Logf("%d sweeps: %d requests, %d keys skipped, at most %d; idle: %d skipped, %d requests",
					calls, requests, total, most, idle, idleRequests)
				require.Zero(w, idle)
				require.LessOrEqual(w, requests, 5*(n/128+calls))
				require.Len(w, w.data(), 2) // the catalog and the position
			})
		})
	}
}

// Expiry is added to a table whose records have expired long ago, rolled back, and added again with a unique index.
func TestExpiryIsAddedOnline(t *testing.T) {
	run(t, func(w world) {
		timed, get := declare(byEnd.Later()), func(t recs) error { return errorOf(t.Get(w.ctx, w.snapshot(), ids.Key("1"))) }
		w.do(put(bare, rec{ID: "1", Email: "x", N: in1980}, rec{ID: "2", Email: "x"}, rec{ID: "3", Email: "x", N: in1980}))
		require.ErrorIs(w, get(timed), app.ErrNotFound)
		require.ErrorIs(w, timed.Sweep(w.ctx, w.db), table.ErrNotReady)
		w.NoErr(errors.Join(w.build(timed), get(bare)))
		w.refuses(table.ErrOutdated, del(bare, "2"))
		both := declare(byEmail, byEnd)
		w.NoErr(errors.Join(w.build(both), both.Sweep(w.ctx, w.db), w.check(both), bare.DropUndeclared(w.ctx, w.db)))
		w.do(put(bare, rec{ID: "1", N: in1980}))
		began := time.Now()
		w.NoErr(errors.Join(w.build(timed), timed.Sweep(w.ctx, w.db)))
		require.Greater(w, time.Since(began), time.Minute, "the sweeper's position must not shorten the wait")
		require.ErrorIs(w, get(bare), app.ErrNotFound)
	})
}

// A longer lifetime in the same space must not make Sweep delete live records.
func TestSweepTrustsNoEntry(t *testing.T) {
	run(t, func(w world) {
		w.do(put(declare(byEnd), rec{ID: "1", N: w.in(time.Second)}))
		later := func(r rec) time.Time { return time.UnixMilli(int64(r.N) + 1e6) }
		longer := declare(table.Expiring(tuple.Space(ends), later))
		w.stepClock(5 * time.Second)
		require.ErrorIs(w, longer.Sweep(w.ctx, w.db), table.ErrCorrupt)
		w.NoErr(errors.Join(w.repair(longer), longer.Sweep(w.ctx, w.db)))
		w.NoErr(errorOf(longer.Get(w.ctx, w.snapshot(), ids.Key("1"))))
		require.ErrorIs(w, errorOf(longer.Get(w.ctx, w.db.SnapshotAt(ports.MaxTimestamp), ids.Key("1"))), app.ErrMisuse)
	})
}

func TestCheckReportsAnEntryBehindTheSweep(t *testing.T) {
	run(t, func(w world) {
		timed, early := declare(byEnd), w.in(-time.Hour)
		w.do(put(timed, rec{ID: "0"}))
		w.NoErr(timed.Sweep(w.ctx, w.db))
		entry := tuple.Of2[int64, string](ends).Key(int64(early), "1")
		w.do(bypass(ids.Key("1"), fmt.Sprintf(`{"ID":"1","N":%d}`, early)), bypass(entry, string(ids.Key("1"))))
		err := w.check(timed)
		require.ErrorIs(w, err, table.ErrCorrupt)
		require.Equal(w, entry, w.keyOf(err))
		w.NoErr(errors.Join(w.repair(timed), timed.Sweep(w.ctx, w.db), w.check(timed)))
		require.NotContains(w, w.data(), string(ids.Key("1")))
		require.ErrorIs(w, full.Sweep(w.ctx, w.db), app.ErrMisuse)
	})
}

// A writer that began before a sweep can commit an entry whose time has passed.
func TestSweepFindsALateEntry(t *testing.T) {
	run(t, func(w world) {
		w.do(put(mortal, rec{ID: "0"}))
		tx := w.begin(put(mortal, rec{ID: "1", N: w.in(time.Second)}))
		w.stepClock(50 * time.Second)
		w.NoErr(errors.Join(mortal.Sweep(w.ctx, w.db), errorOf(tx.Commit(w.ctx)), mortal.Sweep(w.ctx, w.db)))
		w.do(put(mortal, rec{ID: "2", N: in1980}))
		w.NoErr(mortal.Sweep(w.ctx, w.db))
		require.Len(w, w.collect(full.Scan(w.ctx, w.snapshot(), table.Query{Range: ids.Range()})), 1, "wrong expiry")
	})
}

// The position of an idle sweep must not replace that of a repair which has begun meanwhile.
func TestSweepConflictsWithARepair(t *testing.T) {
	for _, mode := range []app.TxnOption{nil, app.Pessimistic(), app.Serializable()} {
		run(t, func(w world) {
			w.do(put(mortal, rec{ID: "0"}))
			sweeper, delayed := w.Client("sweeper", app.WithTxnDefaults(mode)), false
			w.Intercept(ports.VerbScan, func(x *sim.Exchange) {
				if !delayed {
					delayed = true
					x.Delay(2 * time.Second)
				}
			})
			wait := background(func() error { return mortal.Sweep(w.ctx, sweeper) })
			time.Sleep(time.Second)
			w.buildUntil(mortal, true, func(table.Progress) bool { return true })
			require.ErrorIs(w, wait(), table.ErrNotReady)
		})
	}
}
