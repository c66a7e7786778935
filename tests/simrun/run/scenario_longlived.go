package run

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/load"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// Parameters of the long-lived client scenario. The cluster changes permanently in a way that makes no request fail,
// and the client must still notice the change.
const (
	// noticeTime is how long a client may take to notice a change. forgetTime is how long it may keep a removed store in
	// its store cache.
	noticeTime = 90 * time.Second
	forgetTime = 11 * time.Minute
	// maxIdleProbes is the maximum number of probes that an idle client may send to a dead store within forgetTime.
	maxIdleProbes = 30
)

// longLivedScenario holds the state of the scenario. The client is in the same zone as the stores near and spare.
type longLivedScenario struct {
	*trial
	task *sim.Task
	db   *app.Client
	// region is the region of the key. It has its leader on store leader, a follower on near, and no peer on spare.
	region              ports.RegionID
	leader, near, spare ports.StoreID
	// probes counts the client's probes. reader is the store that served the last Get.
	probes int
	reader ports.StoreID
}

var longLivedKey = []byte("k")

// runLongLived applies one change of the cluster.
func runLongLived(t *trial) {
	w := t.start(setup{
		Stores: 4, API: sim.APIV2, Keyspaces: []ports.Keyspace{{ID: 1, Name: "shop"}}, clients: defaultLimits,
	})
	r := &longLivedScenario{trial: t}
	r.assignStores()
	w.Watch(longLivedObserver{t.observer, r})
	r.db, _ = t.open("caller", app.WithZone("c"), app.WithKeyspace("shop"))
	change := t.pick(r.moveReplica, r.isolateStore, r.retireStore, r.disableKeyspace)
	t.do("aging", 2*forgetTime, func(task *sim.Task) {
		r.task = task
		r.must("the first write", load.CallTimeout, r.write)
		task.Sleep(time.Duration(30+t.choose(60)) * time.Second)
		change()
		r.must("Close", load.CallTimeout, r.db.Close)
	})
}

// assignStores finds the stores of the key's region, and labels near and spare with the client's zone.
func (r *longLivedScenario) assignStores() {
	codec := key.Codec{Mode: key.Txn, Keyspace: &key.Keyspace{ID: 1}}
	regions := r.world.Regions()
	region := regions[slices.IndexFunc(regions, func(region ports.Region) bool {
		return region.Range.Contains(codec.RegionKey(nil, longLivedKey))
	})]
	r.region = region.ID
	for _, s := range r.world.Stores() {
		switch peer, there := region.PeerOn(s.ID); {
		case !there:
			r.spare = s.ID
		case peer.ID == region.Leader:
			r.leader = s.ID
		default:
			r.near = s.ID
		}
	}
	for _, id := range []ports.StoreID{r.near, r.spare} {
		r.world.SetStoreRecord(id, sim.StoreRecord{Labels: []ports.Label{{Key: "zone", Value: "c"}}})
	}
}

func (r *longLivedScenario) write(ctx context.Context) error {
	return r.db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(longLivedKey, []byte("v")) })
}

// readClosest reads from the closest replica every few seconds, for the duration d.
func (r *longLivedScenario) readClosest(d time.Duration) {
	for end := r.world.Now().Add(d); r.world.Now() < end; {
		r.must("a read", load.CallTimeout, func(ctx context.Context) error {
			snap, err := r.db.Snapshot(ctx, app.ReplicaRead(app.Closest))
			if err == nil {
				_, err = snap.Get(ctx, longLivedKey)
			}
			return err
		})
		r.task.Sleep(time.Duration(1+r.world.Choose(sim.SiteWorkload, 4)) * time.Second)
	}
}

// moveReplica makes the store near fail and moves its replica to spare. Reads from the closest replica must follow.
func (r *longLivedScenario) moveReplica() {
	w := r.world
	r.readClosest(10 * time.Second)
	[...]func(ports.StoreID){w.Crash, w.Hang, w.Overload}[w.Choose(sim.SiteWorkload, 3)](r.near)
	r.readClosest(20 * time.Second)
	w.MovePeer(r.region, r.near, r.spare)
	if r.readClosest(noticeTime); r.reader != r.spare {
		r.failf(verdict.NewReplica, "store %d serves the closest reads %v after the replica has moved within the zone",
			r.reader, noticeTime)
	}
}

// isolateStore isolates a store from the other stores, and later silences PD. Stale reads must keep working.
func (r *longLivedScenario) isolateStore() {
	w := r.world
	staleRead := func(ctx context.Context) error {
		ts, err := r.db.StaleTimestamp(ctx)
		if err != nil {
			return err
		}
		if lag := w.Allocated().Time().Sub(ts.Time()); lag > time.Minute {
			return fmt.Errorf("the timestamp is %v old", lag)
		}
		_, err = r.db.SnapshotAt(ts, app.StaleRead()).Get(ctx, longLivedKey)
		return err
	}
	r.must("a stale read", load.CallTimeout, staleRead)
	w.Isolate([...]ports.StoreID{r.near, r.leader}[w.Choose(sim.SiteWorkload, 2)])
	r.task.Sleep(noticeTime)
	r.must("a stale read beside an isolated store", load.CallTimeout, staleRead)
	w.SilencePD(ports.Forever)
	r.must("a stale read without PD", load.CallTimeout, staleRead)
	w.ResumePD()
}

// retireStore crashes the leader's store, and removes a store that the client has never used.
func (r *longLivedScenario) retireStore() {
	w := r.world
	w.Crash(r.leader)
	w.Crash(r.spare)
	w.SetStoreRecord(r.spare, sim.StoreRecord{State: ports.StoreTombstone, Unknown: w.Choose(sim.SiteWorkload, 2) == 1})
	r.must("a write after a crash", load.CallTimeout, r.write)
	if r.task.Sleep(forgetTime); r.probes == 0 || r.probes > maxIdleProbes {
		r.failf(verdict.IdleProbes, "%d probes in %v without a call", r.probes, forgetTime)
	}
	if slices.ContainsFunc(r.db.Health().Stores, func(s app.StoreHealth) bool { return s.ID == r.spare }) {
		r.failf(verdict.RemovedStore, "a store is still known %v after its removal", forgetTime)
	}
	w.Restart(r.leader, "")
	r.task.Sleep(time.Second)
	for !w.Transfer(r.region, r.leader) {
		r.task.Sleep(time.Second)
	}
	r.must("a write at a store that is back", 2*time.Second, r.write)
}

// disableKeyspace disables the client's keyspace for a while.
func (r *longLivedScenario) disableKeyspace() {
	for _, state := range []ports.KeyspaceState{ports.KeyspaceDisabled, ports.KeyspaceEnabled} {
		if err := r.world.SetKeyspaceState(1, state); err != nil {
			panic(err)
		}
		r.task.Sleep(noticeTime)
		err := r.write(context.Background())
		if enabled := state == ports.KeyspaceEnabled; enabled && err != nil || !enabled && !errors.Is(err, app.ErrRejected) {
			r.failf(verdict.DisabledKeyspace, "a write %v after the keyspace was %v has returned %v", noticeTime, state, err)
		}
	}
}

// longLivedObserver also counts the client's probes, and notes which store serves its reads.
type longLivedObserver struct {
	*observer
	scenario *longLivedScenario
}

// Probing implements [sim.Monitor].
func (o longLivedObserver) Probing(*sim.Client, ports.Endpoint) { o.scenario.probes++ }

// Answered implements [sim.Monitor].
func (o longLivedObserver) Answered(a *sim.Attempt, reply ports.Reply) {
	o.observer.Answered(a, reply)
	if a.Request.Verb() == ports.VerbGet && reply.Region() == nil {
		o.scenario.reader = a.To.Store
	}
}
