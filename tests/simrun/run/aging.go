package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/adapters/sim/load"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// A run beside that of a seed, in which the cluster changes for good while no request fails because of it. A client
// that lives long must notice the change.
const (
	// agingSeeds is the distance of the seeds that have such a run.
	agingSeeds = 8
	// noticeTime is how long a client may take to notice a change, forgetTime to forget a store.
	noticeTime = 90 * time.Second
	forgetTime = 11 * time.Minute
	// mostIdleProbes is how often an idle client may probe a dead store in forgetTime.
	mostIdleProbes = 30
)

// aging is such a run. The client is in the zone of the stores near and spare.
type aging struct {
	world *sim.World
	task  *sim.Task
	db    *app.Client
	wrong []string
	// region holds the key. The store leader leads it, near has a follower, and spare has no peer of it.
	region              ports.RegionID
	leader, near, spare ports.StoreID
	// probes counts the client's probes; reader is the store that has served the last Get.
	probes int
	reader ports.StoreID
}

var agingKey = []byte("k")

// age runs a world in which the seed's change happens.
func age(seed uint64, trace io.Writer, opts ...app.ClientOption) []string {
	w, err := sim.New(sim.Config{
		Chooser: sim.NewSeeded(seed, 0), Trace: trace, Stores: 4, API: sim.APIV2,
		Keyspaces: []ports.Keyspace{{ID: 1, Name: "shop"}},
	})
	if err != nil {
		return []string{err.Error()}
	}
	defer w.Close()
	r := &aging{world: w}
	r.place()
	w.Watch(r)
	r.db, _, err = embed.Tasks(w, "caller", seed, append(opts, app.WithZone("c"), app.WithKeyspace("shop"))...)
	if err != nil {
		return []string{err.Error()}
	}
	changes := [...]func(){r.moveReplica, r.isolateStore, r.retireStore, r.disableKeyspace}
	done := false
	w.Go("aging", func(t *sim.Task) {
		r.task = t
		r.must("the first write", r.write)
		t.Sleep(time.Duration(30+w.Choose(sim.SiteWorkload, 60)) * time.Second)
		changes[seed/agingSeeds%uint64(len(changes))]()
		r.must("Close", r.db.Close)
		done = true
	})
	if w.Run(w.Now().Add(time.Hour), func() bool { return done }); !done {
		r.report("a call has not come back")
	}
	return r.wrong
}

// place finds the stores of the key's region, and gives two stores the client's zone.
func (r *aging) place() {
	codec := key.Codec{Mode: key.Txn, Keyspace: &key.Keyspace{ID: 1}}
	regions := r.world.Regions()
	region := regions[slices.IndexFunc(regions, func(region ports.Region) bool {
		return region.Range.Contains(codec.RegionKey(nil, agingKey))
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

func (r *aging) report(format string, args ...any) {
	r.wrong = append(r.wrong, "a long-lived client: "+fmt.Sprintf(format, args...))
}

func (r *aging) call(f func(context.Context) error) error {
	ctx, cancel := embed.Context(r.world, load.CallTimeout)
	defer cancel()
	return f(ctx)
}

func (r *aging) must(what string, f func(context.Context) error) {
	if err := r.call(f); err != nil {
		r.report("%s failed: %v", what, err)
	}
}

func (r *aging) write(ctx context.Context) error {
	return r.db.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Put(agingKey, []byte("v")) })
}

// readClosest reads from the closest replica every few seconds, for some time.
func (r *aging) readClosest(d time.Duration) {
	for end := r.world.Now().Add(d); r.world.Now() < end; {
		r.must("a read", func(ctx context.Context) error {
			snap, err := r.db.Snapshot(ctx, app.ReplicaRead(app.Closest))
			if err == nil {
				_, err = snap.Get(ctx, agingKey)
			}
			return err
		})
		r.task.Sleep(time.Duration(1+r.world.Choose(sim.SiteWorkload, 4)) * time.Second)
	}
}

// moveReplica lets the store in the zone fail, and moves its replica to the other one there.
func (r *aging) moveReplica() {
	w := r.world
	r.readClosest(10 * time.Second)
	[...]func(ports.StoreID){w.Crash, w.Hang, w.Overload}[w.Choose(sim.SiteWorkload, 3)](r.near)
	r.readClosest(20 * time.Second)
	w.MovePeer(r.region, r.near, r.spare)
	if r.readClosest(noticeTime); r.reader != r.spare {
		r.report("store %d serves the closest reads %v after the replica has moved within the zone", r.reader, noticeTime)
	}
}

// isolateStore cuts a store off from the others, and later PD from the client.
func (r *aging) isolateStore() {
	w := r.world
	staleRead := func(ctx context.Context) error {
		ts, err := r.db.StaleTimestamp(ctx)
		if err != nil {
			return err
		}
		if lag := w.Allocated().Time().Sub(ts.Time()); lag > time.Minute {
			return fmt.Errorf("the timestamp is %v old", lag)
		}
		_, err = r.db.SnapshotAt(ts, app.StaleRead()).Get(ctx, agingKey)
		return err
	}
	r.must("a stale read", staleRead)
	w.Isolate([...]ports.StoreID{r.near, r.leader}[w.Choose(sim.SiteWorkload, 2)])
	r.task.Sleep(noticeTime)
	r.must("a stale read beside an isolated store", staleRead)
	w.SilencePD(ports.Forever)
	r.must("a stale read without PD", staleRead)
	w.ResumePD()
}

// retireStore switches the leader's store off, and removes one that the client has never used.
func (r *aging) retireStore() {
	w := r.world
	w.Crash(r.leader)
	w.Crash(r.spare)
	w.SetStoreRecord(r.spare, sim.StoreRecord{State: ports.StoreTombstone, Unknown: w.Choose(sim.SiteWorkload, 2) == 1})
	r.must("a write after a crash", r.write)
	if r.task.Sleep(forgetTime); r.probes == 0 || r.probes > mostIdleProbes {
		r.report("%d probes in %v without a call", r.probes, forgetTime)
	}
	if slices.ContainsFunc(r.db.Health().Stores, func(s app.StoreHealth) bool { return s.ID == r.spare }) {
		r.report("a store is still known %v after its removal", forgetTime)
	}
	w.Restart(r.leader, "")
	r.task.Sleep(time.Second)
	for !w.Transfer(r.region, r.leader) {
		r.task.Sleep(time.Second)
	}
	began := w.Now()
	if r.must("a write at a store that is back", r.write); w.Now().Sub(began) > 2*time.Second {
		r.report("a write at a store that is back took %v", w.Now().Sub(began))
	}
}

// disableKeyspace disables the client's keyspace for a while.
func (r *aging) disableKeyspace() {
	for _, state := range []ports.KeyspaceState{ports.KeyspaceDisabled, ports.KeyspaceEnabled} {
		if err := r.world.SetKeyspaceState(1, state); err != nil {
			r.report("%v", err)
		}
		r.task.Sleep(noticeTime)
		err := r.call(r.write)
		if enabled := state == ports.KeyspaceEnabled; enabled && err != nil || !enabled && !errors.Is(err, app.ErrRejected) {
			r.report("a write %v after the keyspace was %v has returned %v", noticeTime, state, err)
		}
	}
}

// Probing implements [sim.Monitor].
func (r *aging) Probing(*sim.Client, ports.Endpoint) { r.probes++ }

// Answered implements [sim.Monitor].
func (r *aging) Answered(a *sim.Attempt, reply ports.Reply) {
	if a.Request.Verb() == ports.VerbGet && reply.Region() == nil {
		r.reader = a.To.Store
	}
}

// Submitted implements [sim.Monitor].
func (*aging) Submitted(*sim.Attempt) {}

// Executed implements [sim.Monitor].
func (*aging) Executed(*ports.Header, ports.Request, ports.Reply) {}

// Unanswered implements [sim.Monitor].
func (*aging) Unanswered(*sim.Attempt, ports.CauseKind) {}

// Probed implements [sim.Monitor].
func (*aging) Probed(*sim.Client, ports.Endpoint, ports.CauseKind) {}

// Asked implements [sim.Monitor].
func (*aging) Asked(*sim.Client, *ports.Query) {}
