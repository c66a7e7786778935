package query_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/query"
	"github.com/tikvx/tikvx/ports"
)

// withTiFlash has four regions, and the TiFlash stores 4 and 5.
var withTiFlash = sim.Config{TiFlash: 2, Splits: [][]byte{[]byte("g"), []byte("p"), []byte("t")}}

// assigned returns the number of regions that each store gets of all keys.
func (w *directWorld) assigned() map[ports.StoreID]int {
	shares, err := w.direct.Assign(w.ctx, spans("", ""))
	w.NoError(err)
	counts := map[ports.StoreID]int{}
	for _, s := range shares {
		counts[s.Store.ID] = len(s.Pieces[0])
	}
	return counts
}

func TestAssignDividesEachTableAmongTiFlashStores(t *testing.T) {
	withDirect(t, withTiFlash, func(w *directWorld) {
		shares, err := w.direct.Assign(w.ctx, spans("a", "q"), nil, spans("u", "v"))
		w.NoError(err)
		var got []string
		for _, s := range shares {
			got = append(got, fmt.Sprint(s.Store.ID, cuts(s.Pieces[0]), cuts(s.Pieces[1]), cuts(s.Pieces[2])))
		}
		w.Equal([]string{"4 [{ g} [{a g}] {p t} [{p q}]] [] []", "5 [{g p} [{g p}]] [] [{t } [{u v}]]"}, got)
	})
}

func TestAssignSkipsStoresThatFailAndUsesThemAgainLater(t *testing.T) {
	withDirect(t, withTiFlash, func(w *directWorld) {
		w.Crash(4)
		w.Equal(map[ports.StoreID]int{5: 4}, w.assigned())
		w.Hang(5)
		w.fails(app.ErrUnavailable, app.NotApplied, errorOf(w.direct.Assign(w.ctx, spans("", ""))))
		w.Restart(4, "elsewhere:1")
		w.Resume(5)
		w.task.Sleep(time.Second)
		w.assigned() // meets the old address
		w.task.Sleep(20 * time.Second)
		w.Equal(map[ports.StoreID]int{4: 2, 5: 2}, w.assigned())

		w.InstallMethod(sim.Method{Name: "/tikvpb.Tikv/IsAlive", Serve: func(i sim.Invocation) sim.Response {
			return sim.Response{Messages: [][]byte{map[ports.StoreID][]byte{4: {0x08, 1}}[i.Store]}}
		}})
		w.Equal(map[ports.StoreID]int{4: 4}, w.assigned(), "store 5 responds that it is not available")
	})
}

func TestAssignAvoidsPendingPeersUntilTheyHaveCaughtUp(t *testing.T) {
	withDirect(t, withTiFlash, func(w *directWorld) {
		for _, r := range w.Regions() {
			w.True(w.Lag(r.ID, 4, time.Minute))
		}
		w.task.Sleep(30 * time.Second)
		w.Equal(map[ports.StoreID]int{5: 4}, w.assigned())
		w.task.Sleep(2 * time.Minute)
		w.assigned() // makes the cache reload the regions
		w.task.Sleep(time.Second)
		w.Equal(map[ports.StoreID]int{4: 2, 5: 2}, w.assigned())
	})
}

func TestAssignFindsReplicaThatTheCacheLacks(t *testing.T) {
	withDirect(t, sim.Config{TiFlash: 1, Stores: 4, Splits: [][]byte{}}, func(w *directWorld) {
		id := w.Regions()[0].ID
		w.True(w.ChangePeers(id, sim.PeerChange{Store: 5, Kind: sim.ChangeToNothing}))
		w.True(w.ChangePeers(id, sim.PeerChange{Store: 4, Kind: sim.ChangeToLearner}))
		w.task.Sleep(time.Minute)
		w.fails(app.ErrUnavailable, app.NotApplied, errorOf(w.direct.Assign(w.ctx, spans("", ""))))
		w.Empty(w.sent, "the learner on store 4 is a TiKV")
		w.True(w.ChangePeers(id, sim.PeerChange{Store: 5, Kind: sim.ChangeToLearner}))
		w.task.Sleep(time.Minute)
		w.Equal(map[ports.StoreID]int{5: 1}, w.assigned())
	})
}

func TestAssignPrefersStoresWithLabels(t *testing.T) {
	withDirect(t, withTiFlash, func(w *directWorld) {
		w.SetStoreRecord(5, sim.StoreRecord{Labels: []ports.Label{{Key: "zone", Value: "b"}}})
		w.direct = query.NewDirect(w.db, app.PreferStores(map[string]string{"zone": "b"}))
		w.Equal(map[ports.StoreID]int{5: 4}, w.assigned())
	})
}

func TestKeyValueRequestsNeverGoToTiFlash(t *testing.T) {
	withDirect(t, withTiFlash, func(w *directWorld) {
		k := []byte("k")
		for _, down := range []ports.StoreID{1, 2, 3} {
			w.Crash(down)
			w.NoError(w.db.Update(w.ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(k, k) }))
			for _, policy := range []app.ReplicaPolicy{app.Leader, app.Follower, app.Mixed, app.Learner, app.Closest} {
				s, err := w.db.Snapshot(w.ctx, app.ReplicaRead(policy), app.PreferStores(map[string]string{"engine": "tiflash"}))
				w.NoError(err)
				w.NoError(errorOf(s.Get(w.ctx, k)))
				w.NoError(errorOf(s.With(app.StaleRead()).BatchGet(w.ctx, [][]byte{k})))
			}
			w.Restart(down, fmt.Sprintf("store-%d:20160", down))
			w.task.Sleep(time.Minute)
		}
		w.NoError(w.db.Ping(w.ctx))
		w.NoError(errorOf(w.db.Admin().LockWaits(w.ctx)))
		for _, s := range w.sent {
			w.Less(s.store, ports.StoreID(4), s.verb.Command().Name)
		}
	})
}
