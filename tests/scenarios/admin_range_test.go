package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A range in several regions is deleted while the regions split, merge and move, and another client writes to it. Each
// call has a short deadline, and the next call continues with the report's remaining ranges. A part that is reported as
// deleted may contain only keys that were written concurrently.
func TestDeleteRangeResumesFromItsReportUnderFaults(t *testing.T) {
	t.Parallel()
	const old = 400
	cfg := sim.Config{Splits: keyList("k100", "k250", "k390", "m"), Faults: sim.AllFaults}
	simtest.RunBoth(t, cfg, func(w *simtest.World, _ *app.Client) {
		random, knobs := rand.New(rand.NewPCG(w.Seed(), 1)), sm.DefaultKnobs()
		knobs.ScanPage = 1 + random.IntN(20)
		db := w.Client("patient", app.WithDefaultTimeout(2*time.Minute), app.WithKnobs(knobs))
		w.NoErr(db.Update(w.Context(), putOldKeys(old)))

		writer, writes := w.Client("writer"), 0
		w.Go("writer", func(ctx context.Context) error {
			random := rand.New(rand.NewPCG(w.Seed(), 2))
			for range 30 {
				writes++
				err := writer.Update(ctx, func(_ context.Context, tx *app.Txn) error {
					return tx.Put(fmt.Appendf(nil, "k%03d", random.IntN(old)), []byte("new"))
				})
				if err != nil && !errors.Is(err, app.ErrUnavailable) {
					return err
				}
			}
			return nil
		})
		w.Go("deleter", func(ctx context.Context) error {
			items, rest := 0, []app.KeyRange{app.PrefixRange([]byte("k"))}
			for len(rest) > 0 {
				limit := time.Minute
				if random.IntN(2) == 0 {
					limit = time.Duration(1+random.IntN(200)) * time.Millisecond
				}
				short, cancel := context.WithTimeout(ctx, limit)
				report, err := db.DeleteRange(short, rest[0])
				cancel()
				switch {
				case (err == nil) != (len(report.Rest) == 0):
					return fmt.Errorf("%v with a rest of %d ranges", err, len(report.Rest))
				case app.OutcomeOf(err) == app.Aborted && report.Items > 0:
					return fmt.Errorf("%d keys were deleted, but the outcome is %w", report.Items, err)
				}
				items, rest = items+report.Items, report.Rest
				done := app.PrefixRange([]byte("k"))
				if len(rest) > 0 {
					done.End = rest[0].Start
				}
				if err := checkNoOldKeys(ctx, db, done); err != nil {
					return err
				}
			}
			if items > old+writes {
				return fmt.Errorf("%d keys were deleted, of %d", items, old+writes)
			}
			return nil
		})
		w.WaitFor(20*time.Second, 5*time.Minute)

		_, err := db.DeleteRange(w.Context(), app.PrefixRange([]byte("k")))
		w.NoErr(err)
		s, err := db.Snapshot(w.Context())
		w.NoErr(err)
		for kv, err := range s.Scan(w.Context()) {
			if w.NoErr(err); string(kv.Key) != "z" {
				w.Errorf("%s was not deleted", kv.Key)
			}
		}
		if _, err := s.Get(w.Context(), []byte("z")); err != nil {
			w.Errorf("what lies outside the range: %v", err)
		}
	})
}

// putOldKeys returns a transaction body that writes n keys with the prefix "k", and the key "z".
func putOldKeys(n int) func(context.Context, *app.Txn) error {
	return func(_ context.Context, tx *app.Txn) error {
		for i := range n {
			if err := tx.Put(fmt.Appendf(nil, "k%03d", i), []byte("old")); err != nil {
				return err
			}
		}
		return tx.Put([]byte("z"), []byte("outside"))
	}
}

// checkNoOldKeys returns an error if a key in the range still has its old value.
func checkNoOldKeys(ctx context.Context, db *app.Client, r app.KeyRange) error {
	s, err := db.Snapshot(ctx)
	if err != nil {
		return err
	}
	for kv, err := range s.Scan(ctx, app.Range(r.Start, r.End)) {
		switch {
		case err != nil:
			return err
		case string(kv.Value) != "new":
			return fmt.Errorf("%s was called deleted and is there", kv.Key)
		}
	}
	return nil
}

// DestroyRange removes a range only when no snapshot can read it any more, and keeps the keys outside it.
func TestDestroyRangeIsBlockedUntilGCHasPassed(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{Splits: keyList("c", "g")}
	for _, r := range []app.KeyRange{keyRange("b", "k"), app.AllKeys()} {
		runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, _ *sim.World) {
			for _, k := range []string{"a", "b", "d", "k"} {
				require.NoError(t, put(ctx, db, k, "1"))
			}
			order, err := db.Timestamp(ctx)
			require.NoError(t, err)
			admin := db.Admin()
			require.ErrorIs(t, admin.DestroyRange(ctx, r), app.ErrBlocked)
			require.ErrorIs(t, admin.DestroyRange(ctx, r, app.UnusedSince(order)), app.ErrBlocked)
			task.Sleep(time.Hour)
			require.ErrorIs(t, admin.DestroyRange(ctx, r, app.UnusedSince(order)), app.ErrBlocked)
			_, err = admin.GC(ctx, time.Minute)
			require.NoError(t, err)
			require.ErrorIs(t, admin.DestroyRange(ctx, r), app.ErrBlocked, "it may have been used a moment ago")
			require.NoError(t, admin.DestroyRange(ctx, r, app.UnusedSince(order)))
			s, err := db.Snapshot(ctx)
			require.NoError(t, err)
			left, err := contents(ctx, s)
			require.NoError(t, err)
			if len(r.End) > 0 {
				require.Equal(t, "a=1 k=1 ", left)
			} else {
				require.Empty(t, left)
			}
			require.ErrorIs(t, admin.DestroyRange(ctx, keyRange("b", "a")), app.ErrMisuse)
			require.ErrorIs(t, admin.Raw().DestroyRange(ctx, r), app.ErrMisuse)
		})
	}
}

// PD returns an empty list of stores. A call that has reached no store must not report success.
func TestCallsToAllStoresFailIfPDListsNone(t *testing.T) {
	t.Parallel()
	blank := false
	cfg := sim.Config{Faults: sim.FaultsOf(sim.FaultBlankPD), Chooser: sim.ChooserFunc(func(site sim.Site, _ int) int {
		if blank && site == sim.SiteBlankPD {
			return 2
		}
		return 0
	})}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, task *sim.Task, w *sim.World) {
		require.NoError(t, put(ctx, db, "k", "1"))
		order, err := db.Timestamp(ctx)
		require.NoError(t, err)
		task.Sleep(time.Hour)
		_, err = db.Admin().GC(ctx, time.Minute)
		require.NoError(t, err)
		blank = true
		err = db.Admin().DestroyRange(ctx, keyRange("a", "z"), app.UnusedSince(order))
		require.ErrorIs(t, err, app.ErrUnavailable)
		require.Equal(t, app.NotApplied, app.OutcomeOf(err))
		_, err = db.Admin().LockWaits(ctx)
		require.ErrorIs(t, err, app.ErrUnavailable)
		require.Len(t, w.Versions([]byte("k")), 1)
		blank = false
		require.NoError(t, db.Admin().DestroyRange(ctx, keyRange("a", "z"), app.UnusedSince(order)))
		require.Empty(t, w.Versions([]byte("k")))
	})
}

// Admin.DeleteRange empties a range in several regions, also for existing snapshots.
func TestAdminDeleteRangeRemovesAllVersions(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{Splits: keyList("c", "g")}
	for _, r := range []app.KeyRange{keyRange("b", "k"), {Start: []byte("b")}} {
		runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
			for _, k := range []string{"a", "b", "d", "k"} {
				require.NoError(t, put(ctx, db, k, "1"))
			}
			s, err := db.Snapshot(ctx)
			require.NoError(t, err)
			steps := 0
			report, err := db.Admin().DeleteRange(ctx, r, app.OnProgress(func(app.RangeReport) { steps++ }))
			require.NoError(t, err)
			require.Equal(t, app.RangeReport{Regions: 3}, report)
			require.Equal(t, 1, steps)
			left, err := contents(ctx, s)
			require.NoError(t, err)
			require.Equal(t, map[bool]string{true: "a=1 k=1 ", false: "a=1 "}[len(r.End) > 0], left)
			_, err = db.Admin().DeleteRange(ctx, keyRange("b", "a"))
			require.ErrorIs(t, err, app.ErrMisuse)
		})
	}
}

func TestDeleteRangeReleasesLocksInTheLeadersMemory(t *testing.T) {
	t.Parallel()
	inMemory := sim.ChooserFunc(func(site sim.Site, _ int) int {
		if site == sim.SiteKeep {
			return 1
		}
		return 0
	})
	cfg := sim.Config{Splits: keyList("m"), Faults: sim.FaultsOf(sim.FaultLostLock), Chooser: inMemory}
	runOnWall(t, cfg, func(t *testing.T, wall *sim.Wall, db *tikvx.Client) {
		for _, keys := range [][]string{{"b", "d", "n"}, {"c", "z"}} {
			tx, err := db.Begin(t.Context(), tikvx.Pessimistic())
			require.NoError(t, err)
			require.NoError(t, lock(t.Context(), tx, keys...))
			defer func() { require.NoError(t, tx.Rollback(t.Context())) }()
		}
		_, err := db.Admin().DeleteRange(t.Context(), tikvx.KeyRange{Start: b("a"), End: b("x")}, app.SkipLockScan())
		require.NoError(t, err)
		locks := 0
		wall.Do(func(s *sim.World) { locks = len(s.Locks()) })
		require.Equal(t, 1, locks, "the lock outside of the range")
	})
}

func fillDisks(w *simtest.World) {
	w.Do(func(s *sim.World) {
		s.SetDisk(1, sim.DiskAlmostFull)
		s.SetDisk(2, sim.DiskAlmostFull)
		s.SetDisk(3, sim.DiskAlmostFull)
	})
}

func TestDeleteRangeOnFullDisksNeedsTheOption(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		commitPairs(w, db, "a", "1", "b", "2")
		fillDisks(w)
		_, err := db.DeleteRange(w.Context(), tikvx.AllKeys())
		require.ErrorContains(w, err, "disk full")
		report, err := db.DeleteRange(w.Context(), tikvx.AllKeys(), tikvx.DeleteOnFullDisk())
		w.NoErr(err)
		require.Equal(w, 2, report.Items)
	})
}

// Stores with API v2 reject a request to delete the keys of all keyspaces.
func TestDeleteRangeWithoutKeyspaceIsRejectedInAPIV2(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{API: sim.APIV2}, func(ctx context.Context, db *app.Client, _ *sim.Task, _ *sim.World) {
		for _, r := range []app.KeyRange{app.AllKeys(), app.PrefixRange([]byte("x"))} {
			_, err := db.Admin().DeleteRange(ctx, r)
			require.ErrorIs(t, err, app.ErrRejected)
			require.ErrorContains(t, err, "keys must be in a keyspace")
			require.Equal(t, app.NotApplied, app.OutcomeOf(err))
		}
	})
}

// A plug-in has run in the first region, and the second region is busy until the deadline. The call has had an effect,
// so the call must not be retried from the start.
func TestPartlyRunPluginCallIsNotRetryable(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{RawKeys: true, Chooser: sim.Boring{}, Splits: keyList("m")},
		func(_ context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
			runs := 0
			w.InstallPlugin("count", func([]ports.Pair, []byte) ([]byte, error) { runs++; return nil, nil })
			require.NoError(t, w.Script("busy verb=RawCoprocessor nth=2 times=99999"))
			ctx, cancel := embed.Context(w, 3*time.Second)
			defer cancel()
			var failure error
			for _, err := range db.Raw().Coprocessor(ctx, "count", "*", app.KeyRange{}, nil) {
				failure = err
			}
			require.Error(t, failure)
			require.Equal(t, 1, runs)
			if o := app.OutcomeOf(failure); o == app.NotApplied || app.Retryable(failure) {
				t.Errorf("the plug-in has run %d times: outcome %v, retryable %v: %v", runs, o, app.Retryable(failure), failure)
			}
		})
}

// The regions of the first step are deleted, and then the next region is busy until the deadline. The outcome must not
// be NotApplied.
func TestPartlyDoneRangeJobNeverReportsNotApplied(t *testing.T) {
	t.Parallel()
	cfg := sim.Config{Chooser: sim.Boring{}}
	for i := range 200 {
		cfg.Splits = append(cfg.Splits, fmt.Appendf(nil, "k%03d", i))
	}
	runTask(t, cfg, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		require.NoError(t, put(ctx, db, "k0005", "v"))
		blocked := false
		ctx, cancel := embed.Context(w, 30*time.Second)
		defer cancel()
		report, err := db.Admin().DeleteRange(ctx, app.AllKeys(), app.OnProgress(func(app.RangeReport) {
			if !blocked {
				blocked = true
				require.NoError(t, w.Script("busy verb=DeleteRange times=9999999"))
			}
		}))
		require.Error(t, err)
		t.Logf("%+v regions, rest %d", report.Regions, len(report.Rest))
		if o := app.OutcomeOf(err); o == app.NotApplied {
			t.Errorf("%d regions are done, and the outcome is %v, retryable %v: %v", report.Regions, o, app.Retryable(err), err)
		}
	})
}
