package scenarios_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/backup"
	"github.com/tikvx/tikvx/app/feed"
	"github.com/tikvx/tikvx/app/lease"
	"github.com/tikvx/tikvx/ports"
)

// bareNumbers are seconds and milliseconds without their unit, and the limits of the rule.
var bareNumbers = []time.Duration{1, 3600, 86400, 30 * 86400, 365 * 86400, 86_400_000, 100*time.Millisecond - 1}

// shortLifetimes are the valid durations that are nearest to bareNumbers.
var shortLifetimes = []time.Duration{time.Millisecond, 99 * time.Millisecond, 100*time.Millisecond + 1}

// requireBareNumbersRejected checks that each call fails for each bare number, and that none sends a request.
func requireBareNumbersRejected(w *simtest.World, calls map[string]func(time.Duration) error) {
	defer w.Intercept(ports.VerbNone, func(x *sim.Exchange) { w.Errorf("%v was sent", x.Request.Verb()) })()
	for name, call := range calls {
		for _, d := range bareNumbers {
			err := call(d)
			require.ErrorIs(w, err, app.ErrMisuse, "%s, %d", name, d)
			require.ErrorContains(w, err, "a bare number counts as nanoseconds", name)
		}
	}
}

func TestRawTTLMustNotBeABareNumber(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{RawKeys: true}, func(w *simtest.World, db *app.Client) {
		ctx, raw, k := w.Context(), db.Raw(), b("k")
		writes := map[string]func(time.Duration) error{
			"Put":         func(d time.Duration) error { return raw.Put(ctx, k, k, app.TTL(d)) },
			"PutIfAbsent": func(d time.Duration) error { return errorOf(raw.PutIfAbsent(ctx, k, k, app.TTL(d))) },
			"CompareAndSwap": func(d time.Duration) error {
				return errorOf(raw.CompareAndSwap(ctx, k, k, k, app.TTL(d)))
			},
			"BatchPut": func(d time.Duration) error {
				return raw.BatchPut(ctx, []app.KV{{Key: b("a"), TTL: time.Hour}, {Key: k, TTL: d}})
			},
		}
		requireBareNumbersRejected(w, writes)
		for name, write := range writes {
			for _, d := range shortLifetimes {
				require.NoError(w, write(d), "%s, %v", name, d)
			}
		}

		expiry := time.Now().Add(40*time.Millisecond + 1)
		w.NoErr(raw.Put(ctx, k, k, app.TTL(max(time.Until(expiry), time.Second))))
		time.Sleep(time.Until(expiry))
		w.NoErr(errorOf(raw.Get(ctx, k)))
		time.Sleep(2 * time.Second)
		require.ErrorIs(w, errorOf(raw.Get(ctx, k)), app.ErrNotFound)
	})
}

func TestRetentionMustNotBeABareNumber(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	runOnTwoRegions(t, func(ctx context.Context, w *simtest.World, db *app.Client) {
		commitPairs(w, db, "k", "v")
		s, err := db.Snapshot(ctx)
		w.NoErr(err)
		time.Sleep(time.Second)
		admin, keys := db.Admin(), keyRange("k", "l")
		barrier := func(d time.Duration) app.Barrier { return app.Barrier{Name: "short", TS: s.TS(), TTL: d} }
		backUp := func(opts backup.Options) error { return backup.Run(ctx, db, dir, opts) }
		requireBareNumbersRejected(w, map[string]func(time.Duration) error{
			"GC":               func(d time.Duration) error { return errorOf(admin.GC(ctx, d)) },
			"ServeGC":          func(d time.Duration) error { return admin.ServeGC(ctx, d) },
			"EstimateGarbage":  func(d time.Duration) error { return errorOf(admin.EstimateGarbage(ctx, keys, d)) },
			"SetBarrier":       func(d time.Duration) error { return admin.SetBarrier(ctx, barrier(d)) },
			"SetGlobalBarrier": func(d time.Duration) error { return admin.SetGlobalBarrier(ctx, barrier(d)) },
			"StartGlobalBarrier": func(d time.Duration) error {
				return errorOf(admin.StartGlobalBarrier(ctx, "short", d))
			},
			"lease": func(d time.Duration) error {
				return errorOf(lease.Acquire(ctx, db, b("lease"), lease.TTL(d)))
			},
			"a backup's Keep":   func(d time.Duration) error { return backUp(backup.Options{Keep: d}) },
			"a backup's MaxLag": func(d time.Duration) error { return backUp(backup.Options{Every: d / 2, MaxLag: d}) },
			"a copy's Keep": func(d time.Duration) error {
				return backUp(backup.Options{Copy: &backup.CopyOptions{Store: causeStore{}, Keep: d}})
			},
			"a feed's MaxLag": func(d time.Duration) error {
				apply := func(context.Context, *app.Txn, []app.Change) error { return nil }
				return feed.Run(ctx, db, b("feed"), keys, apply, feed.Options{MaxLag: d})
			},
		})
		require.Equal(w, "v", valueText(ctx, s, "k"))
		for _, d := range shortLifetimes {
			w.NoErr(errors.Join(admin.SetBarrier(ctx, barrier(d)), errorOf(admin.GC(ctx, d, app.DryRun()))))
		}
	})
}
