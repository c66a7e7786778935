package simtest

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

func TestEachTestMeetsATornBatch(t *testing.T) {
	key := func(kind string, i int) []byte { return fmt.Append(nil, kind, i) }
	torn := false
	test := func(w *World, db *app.Client) {
		w.Go("writer", func(ctx context.Context) error {
			for i := range 10 {
				block, marker := key("block/", i), key("written/", i)
				_ = db.Raw().BatchPut(ctx, []app.KV{{Key: block, Value: block}, {Key: marker, Value: marker}})
			}
			return nil
		})
		w.Wait()
		for i := range 10 {
			pairs, err := db.Raw().BatchGet(w.Context(), [][]byte{key("block/", i), key("written/", i)})
			w.NoErr(err)
			torn = torn || len(pairs) == 1 && pairs[0].Key[0] == 'w'
		}
	}
	cfg := sim.Config{Faults: sim.AllFaults | sim.AppFaults}
	for first := uint64(0); first < 5*defaultSeeds; first += defaultSeeds {
		torn = false
		for i := uint64(0); i < 2*defaultSeeds && !torn; i++ {
			require.Empty(t, attempt(t, cfg, plan{seed: first + i/2, fast: i%2 == 1}, test).Failures)
		}
		require.True(t, torn, "seeds from %d", first)
	}
}

func TestRequestsAreSplitInHalfOfTheRuns(t *testing.T) {
	a, b := []byte("a"), []byte("b")
	commit := func(ctx context.Context, db *app.Client) error {
		return db.Update(ctx, func(_ context.Context, tx *app.Txn) error {
			_ = tx.Put(a, a) // the keys are valid
			return tx.Put(b, b)
		})
	}
	batch := func(ctx context.Context, db *app.Client) error {
		return db.Raw().BatchPut(ctx, []app.KV{{Key: a, Value: a}, {Key: b, Value: b}})
	}
	scan := func(opts ...app.ScanOption) func(context.Context, *app.Client) error {
		return func(ctx context.Context, db *app.Client) error {
			return db.Update(ctx, func(ctx context.Context, tx *app.Txn) (err error) {
				for _, err = range tx.Scan(ctx, opts...) {
				}
				return err
			})
		}
	}
	deleteRange := func(ctx context.Context, db *app.Client) error {
		return db.Raw().DeleteRange(ctx, a, []byte("c"))
	}
	for name, c := range map[string]struct {
		cfg           sim.Config
		prepare, call func(context.Context, *app.Client) error
	}{
		"commit":            {sim.Config{}, commit, commit},
		"scan":              {sim.Config{}, commit, scan()},
		"reverse scan":      {sim.Config{}, commit, scan(app.Reverse())},
		"raw batch":         {sim.Config{RawKeys: true}, batch, batch},
		"raw range":         {sim.Config{RawKeys: true}, batch, deleteRange},
		"default raw batch": {sim.Config{}, batch, batch},
		"mixed raw batch":   {sim.Config{}, commit, batch},
		"v2 scan":           {sim.Config{API: sim.APIV2}, commit, scan()},
		"v2 raw batch":      {sim.Config{API: sim.APIV2}, batch, batch},
	} {
		test := func(w *World, _ *app.Client) {
			var opts []app.ClientOption
			if c.cfg.API == sim.APIV2 {
				opts = append(opts, app.WithKeyspace("DEFAULT"))
			}
			w.NoErr(c.prepare(w.Context(), w.Client("set-up", opts...)))
			db := w.Client("ada", opts...)
			w.Go("ada", func(ctx context.Context) error { return c.call(ctx, db) })
		}
		const seeds = 4
		offered, split := 0, 0
		for i := range uint64(2 * seeds) {
			p := plan{seed: i / 2, checked: true, fast: i%2 == 1}
			c.cfg.Faults = sim.FaultsOf(sim.FaultSplit)
			r := attempt(t, c.cfg, p, test)
			require.Empty(t, r.Failures, name)
			if r.Transcript.splitsRequests {
				offered++
			}
			if r.Counts[sim.FaultSplit] == 0 {
				continue
			}
			split++
			stored, err := ParseTranscript(r.Transcript.String())
			require.NoError(t, err)
			require.Equal(t, r.Hash, Replay(t, c.cfg, stored, test).Hash, name)
			c.cfg.Faults = sim.FaultsOf(sim.FaultConflict)
			require.Zero(t, attempt(t, c.cfg, p, test).Counts[sim.FaultSplit], name)
		}
		require.Equal(t, seeds, offered, name)
		require.NotZero(t, split, name)
	}
}

// A split inside a raw batch leaves a boundary that is no encoded key.
func TestTransactionsWorkAmongRawBoundaries(t *testing.T) {
	raw := [][]byte{[]byte("cache/1"), []byte("cache/2"), []byte("cache/3")}
	keys := []string{"a", "cache/2", "cache/2x", "cache/3"}
	Check(t, sim.Config{}, func(w *World, db *app.Client) {
		w.NoErr(write(w.Context(), db, keys[1]))
		cache := w.Client("cache")
		w.Go("cache", func(ctx context.Context) error {
			_ = cache.Raw().BatchDelete(ctx, raw)
			return nil
		})
		w.Wait()
		for _, key := range keys {
			w.NoErr(write(w.Context(), db, key))
		}
		s, err := db.Snapshot(w.Context())
		w.NoErr(err)
		var scanned []string
		for kv, err := range s.Scan(w.Context()) {
			w.NoErr(err)
			scanned = append(scanned, string(kv.Key))
		}
		require.Equal(w, keys, scanned)
	})
}

// The decisions at the site split-request count no raw request, unless the configuration has RawKeys.
func TestRawRequestsDoNotShiftOtherSplits(t *testing.T) {
	stored, err := ParseTranscript("seed 0x1\nrequests split\nclasses split\nsplit-request 0=1\n")
	require.NoError(t, err)
	a, b := []byte("a"), []byte("b")
	r := Replay(t, sim.Config{}, stored, func(w *World, db *app.Client) {
		cache := w.Client("cache")
		w.Go("ada", func(ctx context.Context) error {
			w.NoErr(cache.Raw().BatchDelete(ctx, [][]byte{a, b}))
			require.Zero(w, w.sim.Counts()[sim.FaultSplit])
			return db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return errors.Join(tx.Put(a, a), tx.Put(b, b)) })
		})
	})
	require.Empty(t, r.Failures)
	require.EqualValues(t, 1, r.Counts[sim.FaultSplit])
}
