package scenarios_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// newZonedCluster returns a cluster of four stores, each in its own zone. Its one region has three replicas and three
// keys.
func newZonedCluster(t *testing.T) *cluster {
	c := newClusterWith(t, sim.Config{Stores: 4, SafeTSInterval: time.Second})
	for id := ports.StoreID(1); id <= 4; id++ {
		c.w.SetStoreRecord(id, sim.StoreRecord{Labels: []ports.Label{{Key: "zone", Value: fmt.Sprint("z", id)}}})
	}
	c.put("a=1", "b=2", "c=3")
	return c
}

// readAll runs Get, BatchGet and a scan in each direction, and returns the store of each request.
func (c *cluster) readAll(db *app.Client, ts ports.Timestamp, opts ...app.SnapshotOption) []ports.StoreID {
	c.t.Helper()
	before := len(c.seen)
	c.must(func(ctx context.Context) error {
		s := db.SnapshotAt(ts, opts...)
		v, err := s.Get(ctx, []byte("b"))
		require.Equal(c.t, "2", string(v))
		if err != nil {
			return err
		}
		pairs, err := s.BatchGet(ctx, keyList("a", "c"))
		require.Equal(c.t, "a=1 c=3", formatPairs(pairs))
		if err != nil {
			return err
		}
		up, err := collect(s.Scan(ctx))
		require.Equal(c.t, "a=1 b=2 c=3", formatPairs(up))
		if err != nil {
			return err
		}
		down, err := collect(s.Scan(ctx, app.Reverse()))
		require.Equal(c.t, "c=3 b=2 a=1", formatPairs(down))
		return err
	})
	var asked []ports.StoreID
	for _, a := range c.seen[before:] {
		asked = append(asked, a.Store)
	}
	return asked
}

func TestEachReplicaPolicyReadsFromItsReplicas(t *testing.T) {
	t.Parallel()
	c := newZonedCluster(t)
	r := c.w.Regions()[0]
	leader, free := c.leader(0), ports.StoreID(0)
	var followers []ports.StoreID
	for id := ports.StoreID(1); id <= 4; id++ {
		switch _, there := r.PeerOn(id); {
		case !there:
			free = id
		case id != leader:
			followers = append(followers, id)
		}
	}
	require.True(t, c.w.ChangePeers(r.ID, sim.PeerChange{Store: free, Kind: sim.ChangeToLearner}))
	c.w.Run(c.w.Now().Add(time.Second), nil)
	db, _ := c.client("reader", app.WithZone(fmt.Sprint("z", followers[1])))
	only := func(stores ...ports.StoreID) func([]ports.StoreID) bool {
		other := func(id ports.StoreID) bool { return !slices.Contains(stores, id) }
		return func(asked []ports.StoreID) bool { return len(asked) == 4 && !slices.ContainsFunc(asked, other) }
	}
	near := app.PreferStores(map[string]string{"zone": fmt.Sprint("z", followers[0])})
	for _, x := range []struct {
		name string
		opts []app.SnapshotOption
		want func([]ports.StoreID) bool
	}{
		{"default", nil, only(leader)},
		{"leader", []app.SnapshotOption{app.ReplicaRead(app.Leader)}, only(leader)},
		{"leader before others", []app.SnapshotOption{app.ReplicaRead(app.PreferLeader)}, only(leader)},
		{"follower", []app.SnapshotOption{app.ReplicaRead(app.Follower)}, only(followers[0], followers[1], free)},
		{"learner", []app.SnapshotOption{app.ReplicaRead(app.Learner)}, only(free)},
		{"closest", []app.SnapshotOption{app.ReplicaRead(app.Closest)}, only(followers[1])},
		{"labels", []app.SnapshotOption{app.ReplicaRead(app.Closest), near}, only(followers[0])},
		{"labels of followers", []app.SnapshotOption{near, app.ReplicaRead(app.Follower)}, only(followers[0])},
		{"mixed", []app.SnapshotOption{app.ReplicaRead(app.Mixed)}, only(1, 2, 3, 4)},
	} {
		asked := c.readAll(db, c.now(), x.opts...)
		require.True(t, x.want(asked), "%s: %v", x.name, asked)
	}
}

func TestTransactionReadsFromReplicasAndWritesToLeader(t *testing.T) {
	t.Parallel()
	c := newZonedCluster(t)
	leader := c.leader(0)
	before := len(c.seen)
	c.must(func(ctx context.Context) error {
		return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			v, err := tx.Get(ctx, []byte("a"))
			require.Equal(t, "1", string(v))
			if err != nil {
				return err
			}
			return tx.Put([]byte("a"), []byte("2"))
		}, app.ReplicaRead(app.Follower))
	})
	for _, a := range c.seen[before:] {
		require.Equal(t, a.Verb != ports.VerbGet, a.Store == leader, "%v", a)
		require.Zero(t, a.Fault)
	}
}

// Leaders advance the replicas' safe_ts periodically. Before the first advance there is no stale timestamp.
func TestStaleTimestampIsUnavailableWithoutSafeTS(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.must(func(ctx context.Context) error {
		_, err := c.db.StaleTimestamp(ctx)
		require.ErrorIs(t, err, app.ErrUnavailable)
		present, err := c.db.TimestampBefore(ctx, 0)
		if err != nil {
			return err
		}
		latest, err := c.db.Timestamp(ctx)
		require.Less(t, present, latest, "never ahead of the oracle")
		return err
	})
}

// A stale read goes to the closest replica, and needs no read index from the leader. If the replica's safe_ts is below
// the read timestamp, the leader serves the read.
func TestStaleReadsUseTheClosestReplica(t *testing.T) {
	t.Parallel()
	c := newZonedCluster(t)
	leader := c.leader(0)
	near := leader%3 + 1
	db, _ := c.client("reader", app.WithZone(fmt.Sprint("z", near)))
	now := c.now()
	asked := c.readAll(db, now, app.StaleRead())
	require.Contains(t, asked, leader, "no replica has reached the present")

	c.w.Run(c.w.Now().Add(3*time.Second), nil)
	var safe, past ports.Timestamp
	c.must(func(ctx context.Context) (err error) {
		if safe, err = db.StaleTimestamp(ctx); err != nil {
			return err
		}
		all, err := c.db.StaleTimestamp(ctx) // this client has no zone, so it also queries the store without a replica
		if err != nil {
			return err
		}
		require.LessOrEqual(t, all, safe)
		past, err = db.TimestampBefore(ctx, 2*time.Second)
		return err
	})
	require.Greater(t, safe, now)
	require.InDelta(t, safe.Physical(), past.Physical(), 2000)
	c.w.Crash(leader)
	for _, ts := range []ports.Timestamp{now, safe} {
		asked := c.readAll(db, ts, app.StaleRead())
		require.Equal(t, []ports.StoreID{near, near, near, near}, asked, "no other store is needed")
	}
	c.must(func(ctx context.Context) error {
		_, err := db.SnapshotAt(ports.MaxTimestamp, app.StaleRead()).Get(ctx, []byte("a"))
		require.ErrorIs(t, err, app.ErrMisuse)
		_, err = db.TimestampBefore(ctx, -1)
		require.ErrorIs(t, err, app.ErrMisuse)
		return nil
	})
}

// Even if no read fails, the client finds a new replica or a store's new labels in about a minute.
func TestReadsFindNewReplicas(t *testing.T) {
	t.Parallel()
	join := func(c *cluster) ports.StoreID {
		require.True(t, c.w.ChangePeers(c.w.Regions()[0].ID, sim.PeerChange{Store: 4, Kind: sim.ChangeToLearner}))
		return 4
	}
	relabel := func(c *cluster) ports.StoreID {
		id := c.leader(0)%3 + 1
		c.w.SetStoreRecord(id, sim.StoreRecord{Labels: []ports.Label{{Key: "zone", Value: "z4"}}})
		return id
	}
	besideTiFlash := func(c *cluster) ports.StoreID {
		labels := []ports.Label{{Key: "zone", Value: "z4"}, {Key: "engine", Value: "tiflash"}}
		c.w.SetStoreRecord(c.leader(0)%3+1, sim.StoreRecord{Labels: labels})
		c.readFor(c.db, 2*time.Minute, taskTimeout, app.ReplicaRead(app.Closest))
		return join(c)
	}
	for i, x := range []struct {
		policy app.ReplicaPolicy
		change func(*cluster) ports.StoreID
	}{{app.Closest, join}, {app.Learner, join}, {app.Closest, relabel}, {app.Closest, besideTiFlash}} {
		c, policy := newZonedCluster(t), app.ReplicaRead(x.policy)
		c.db, _ = c.client("reader", app.WithZone("z4"))
		c.readFor(c.db, 70*time.Second, taskTimeout, policy)
		want := x.change(c)
		require.False(t, c.db.CachedRegions(1)[0].Doubted)
		c.readFor(c.db, time.Minute, taskTimeout, policy)
		p := c.readFor(c.db, time.Second, taskTimeout, policy)
		require.Equal(t, map[ports.StoreID]int{want: p.reads}, p.requests, "case %d", i)
	}
}

// TiFlash replicas are learners of the same regions, but do not serve key-value reads.
func TestReadsNeverGoToTiFlash(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, sim.Config{Stores: 4, SafeTSInterval: time.Second})
	c.put("a=1", "b=2", "c=3")
	r := c.w.Regions()[0]
	columnar := ports.StoreID(4)
	c.w.SetStoreRecord(columnar, sim.StoreRecord{Labels: []ports.Label{
		{Key: "engine", Value: "tiflash"}, {Key: "zone", Value: "here"},
	}})
	require.True(t, c.w.ChangePeers(r.ID, sim.PeerChange{Store: columnar, Kind: sim.ChangeToLearner}))
	c.w.Run(c.w.Now().Add(3*time.Second), nil)
	db, _ := c.client("reader", app.WithZone("here"))
	c.readAll(db, c.now())
	c.w.Run(c.w.Now().Add(3*time.Second), nil) // the client loads all stores
	for name, opt := range map[string]app.SnapshotOption{
		"follower": app.ReplicaRead(app.Follower), "mixed": app.ReplicaRead(app.Mixed),
		"learner": app.ReplicaRead(app.Learner), "closest": app.ReplicaRead(app.Closest), "stale": app.StaleRead(),
	} {
		asked := 0
		for range 10 {
			for _, id := range c.readAll(db, c.now(), opt) {
				if id == columnar {
					asked++
				}
			}
		}
		if asked > 0 {
			t.Errorf("%s: TiFlash was asked %d times", name, asked)
		}
	}
}

// snapshotTimeouts is a hook that counts the attempts for which a store timed out getting a snapshot.
type snapshotTimeouts struct{ count int }

func (*snapshotTimeouts) OnRequestStart(ctx context.Context, _ ports.RequestStart) context.Context {
	return ctx
}

func (h *snapshotTimeouts) OnRequestEnd(_ context.Context, r ports.RequestEnd) {
	if r.Attempt.Fault == ports.FaultReadIndexNotReady {
		h.count++
	}
}

// Both followers lag behind the Raft log, and reply to a read with a timeout error. The leader serves the read.
func TestReplicaReadFailsOverAfterASnapshotTimeout(t *testing.T) {
	t.Parallel()
	run(t, sim.Config{SnapshotTimeouts: true}, func(w *simtest.World, _ *tikvx.Client) {
		ctx, seen := w.Context(), &snapshotTimeouts{}
		db := w.Client("reader", tikvx.WithHooks(seen))
		require.NoError(w, db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("k"), b("v")) }))
		w.Do(func(c *sim.World) {
			r := c.Regions()[0]
			for _, p := range r.Peers {
				if p.ID != r.Leader {
					require.True(w, c.Lag(r.ID, p.Store, time.Hour))
				}
			}
		})
		for range 4 {
			s, err := db.Snapshot(ctx, tikvx.ReplicaRead(tikvx.Follower))
			require.NoError(w, err)
			v, err := s.Get(ctx, b("k"))
			require.NoError(w, err)
			require.Equal(w, b("v"), v)
		}
		require.Positive(w, seen.count)
	})
}

// A leader has lost its quorum and its lease, and replies to writes with a timeout error. The writes are not applied,
// and the error is ErrUnavailable rather than ErrRejected.
func TestWriteAtALeaderWithoutQuorumIsUnavailable(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		// timeout is chosen so that no attempt is pending when the leader steps down. Its outcome would be unknown.
		timeout time.Duration
		write   func(context.Context, *tikvx.Client) error
		outcome tikvx.Outcome
	}{
		"one-phase commit": {15 * time.Millisecond, func(ctx context.Context, db *tikvx.Client) error {
			return db.Update(ctx, func(_ context.Context, tx *tikvx.Txn) error { return tx.Put(b("k"), b("v")) })
		}, tikvx.Aborted},
		"swap": {5 * time.Millisecond, func(ctx context.Context, db *tikvx.Client) error {
			return errorOf(db.Raw().PutIfAbsent(ctx, b("k"), b("v")))
		}, tikvx.NotApplied},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, sim.Config{SnapshotTimeouts: true}, func(w *simtest.World, _ *tikvx.Client) {
				seen := &snapshotTimeouts{}
				knobs := sm.DefaultKnobs()
				knobs.RequestTimeout = c.timeout
				db := w.Client("writer", app.FastCommits(), tikvx.WithHooks(seen), app.WithKnobs(knobs))
				require.NoError(w, c.write(w.Context(), db))
				w.Do(func(c *sim.World) {
					c.Isolate(1)
					c.Isolate(2)
				})
				time.Sleep(455 * time.Millisecond)
				ctx, cancel := context.WithTimeout(w.Context(), 2*time.Second)
				defer cancel()
				err := c.write(ctx, db)
				require.Positive(w, seen.count)
				require.NotErrorIs(w, err, tikvx.ErrRejected)
				require.ErrorIs(w, err, tikvx.ErrUnavailable)
				require.Equal(w, c.outcome, tikvx.OutcomeOf(err), err)
				w.Do((*sim.World).Heal)
				require.NoError(w, c.write(w.Context(), db))
			})
		})
	}
}

// A follower's checked read does not raise the leader's max_ts, so a fast commit could follow below its timestamp.
func TestLeaderServesCheckedReads(t *testing.T) {
	t.Parallel()
	c := newZonedCluster(t)
	c.awaitUnlocked(time.Second)
	for _, option := range []app.SnapshotOption{app.ReplicaRead(app.Follower), app.StaleRead()} {
		stores := c.readAll(c.db, c.now(), option, app.ReadCommittedChecked())
		require.NotEmpty(t, stores)
		for _, store := range stores {
			require.Equal(t, c.leader(0), store)
		}
	}
}
