package simtest

import (
	"context"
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
	cfg := sim.Config{RawKeys: true, Faults: sim.AllFaults | sim.AppFaults}
	for first := uint64(0); first < 5*defaultSeeds; first += defaultSeeds {
		torn = false
		for i := uint64(0); i < 2*defaultSeeds && !torn; i++ {
			require.Empty(t, attempt(t, cfg, plan{seed: first + i/2, mode: mode{fast: i%2 == 1}}, test).Failures)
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
		"commit":       {sim.Config{}, commit, commit},
		"scan":         {sim.Config{}, commit, scan()},
		"reverse scan": {sim.Config{}, commit, scan(app.Reverse())},
		"raw batch":    {sim.Config{RawKeys: true}, batch, batch},
		"raw range":    {sim.Config{RawKeys: true}, batch, deleteRange},
		"v2 scan":      {sim.Config{API: sim.APIV2}, commit, scan()},
		"v2 raw batch": {sim.Config{API: sim.APIV2}, batch, batch},
	} {
		test := func(w *World, db *app.Client) {
			if c.cfg.API == sim.APIV2 {
				db = w.Client("v2", app.WithKeyspace("DEFAULT"))
			}
			w.NoErr(c.prepare(w.Context(), db))
			w.Go("ada", func(ctx context.Context) error { return c.call(ctx, db) })
		}
		const seeds = 4
		offered, split := 0, 0
		for i := range uint64(2 * seeds) {
			p := plan{seed: i / 2, mode: mode{checked: true, fast: i%2 == 1}}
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
