package query_test

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

// fill writes a key into each region of withTiFlash.
func (w *directWorld) fill() {
	w.NoError(w.db.Update(w.ctx, func(_ context.Context, tx *app.Txn) error {
		for _, k := range []string{"a", "h", "q", "u"} {
			w.NoError(tx.Put([]byte(k), []byte("v")))
		}
		return nil
	}))
}

// onTiFlash runs a plan on all keys, which must return the keys of fill. It returns the stores that have served it.
func (w *directWorld) onTiFlash(opts ...app.SnapshotOption) ([]ports.StoreID, error) {
	s, err := w.db.Snapshot(w.ctx, opts...)
	w.NoError(err)
	keys, stores := "", map[ports.StoreID]bool{}
	for part, err := range query.Coprocess(w.ctx, s, ascending, everything, query.OnTiFlash(), query.InOrder()) {
		if err != nil {
			return nil, err
		}
		pairs, err := sim.PlanPairs(part.Data)
		w.NoError(err)
		for _, p := range pairs {
			keys += string(p.Key)
		}
		stores[part.Store] = true
	}
	w.Equal("ahqu", keys)
	return slices.Sorted(maps.Keys(stores)), nil
}

func (w *directWorld) servedBy(want ports.StoreID, opts ...app.SnapshotOption) {
	stores, err := w.onTiFlash(opts...)
	w.NoError(err)
	w.Equal([]ports.StoreID{want}, stores)
}

func TestPlanOnTiFlashFailsOverAndNeverFallsBackToTiKV(t *testing.T) {
	withDirect(t, withTiFlash, func(w *directWorld) {
		w.fill()
		w.task.Sleep(time.Second)
		w.sent = nil
		w.Crash(4)
		w.servedBy(5)
		w.Hang(5)
		w.fails(app.ErrUnavailable, app.NotApplied, errorOf(w.onTiFlash()))
		w.After(w.Now().Add(5*time.Second), func() { w.Restart(4, "elsewhere:1") })
		w.servedBy(4)
		w.False(slices.ContainsFunc(w.sent, func(s sentRequest) bool { return s.store < 4 }))

		w.sent = nil
		s, err := w.db.Snapshot(w.ctx)
		w.NoError(err)
		w.NoError(errorOf(s.Get(w.ctx, []byte("a"))))
		w.Len(w.sent, 1, "no leader needs verification after the failures")
	})
}

func TestSplitThatTiFlashReportsKeepsTheLeaderOnTiKV(t *testing.T) {
	withDirect(t, withTiFlash, func(w *directWorld) {
		w.fill()
		w.True(w.Split([]byte("i")))
		w.task.Sleep(time.Second)
		w.NoError(errorOf(w.onTiFlash()))
		for _, p := range w.locate("g", "p") {
			now, _ := w.Region(p.Region.ID)
			w.Equal([]any{now.RegionVersion, now.Leader}, []any{p.Region.RegionVersion, p.Region.Leader})
		}
	})
}

func TestPlanOnTiFlashPrefersPeersThatAreUpToDateAndThenLabels(t *testing.T) {
	withDirect(t, withTiFlash, func(w *directWorld) {
		near := app.PreferStores(map[string]string{"zone": "b"})
		w.SetStoreRecord(4, sim.StoreRecord{Labels: []ports.Label{{Key: "zone", Value: "b"}}})
		for _, r := range w.Regions() {
			w.True(w.Lag(r.ID, 4, time.Minute))
		}
		w.task.Sleep(30 * time.Second)
		w.fill()
		w.servedBy(5, near)
		w.task.Sleep(2 * time.Minute)
		w.servedBy(5, near) // makes the cache reload the regions
		w.task.Sleep(time.Second)
		w.servedBy(4, near)
	})
}

func TestPlanOnTiFlashNeedsReplicas(t *testing.T) {
	withDirect(t, sim.Config{TiFlash: 1, Splits: [][]byte{}}, func(w *directWorld) {
		id := w.Regions()[0].ID
		w.True(w.ChangePeers(id, sim.PeerChange{Store: 4, Kind: sim.ChangeToNothing}))
		w.task.Sleep(time.Minute)
		w.fill()
		_, err := w.onTiFlash()
		w.fails(app.ErrRejected, app.NotApplied, err)
		w.ErrorContains(err, "no TiFlash replica")
		w.True(w.ChangePeers(id, sim.PeerChange{Store: 4, Kind: sim.ChangeToLearner}))
		w.task.Sleep(time.Minute)
		w.servedBy(4)

		s := w.db.SnapshotAt(w.Allocated())
		for _, other := range []query.PlanOption{query.Streamed(), query.ByStore(2), query.Pages(1, 2), query.ByBucket()} {
			for _, err := range query.Coprocess(w.ctx, s, ascending, everything, query.OnTiFlash(), other) {
				w.ErrorIs(err, app.ErrMisuse)
			}
		}
	})
}
