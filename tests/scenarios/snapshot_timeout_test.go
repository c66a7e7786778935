package scenarios_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// readAttempt describes a Get request.
type readAttempt struct {
	leader, replicaRead, limited bool
}

// timedRead reads the key "a" with an attempt timeout, and returns the attempts and their duration.
func (c *cluster) timedRead(d time.Duration, opts ...app.SnapshotOption) (list []readAttempt, took time.Duration) {
	snap, leader := c.db.SnapshotAt(c.now(), app.AttemptTimeout(d)).With(opts...), c.leader(0)
	var seen []readAttempt
	intercept(c.w, "client", ports.VerbGet, func(x *sim.Exchange) {
		seen = append(seen, readAttempt{x.To.Store == leader, x.Header.ReplicaRead, x.Header.MaxExecution == d})
	})
	took = c.must(func(ctx context.Context) error {
		v, err := snap.Get(ctx, b("a"))
		require.Equal(c.t, "1", string(v))
		return err
	})
	return seen, took
}

// slowDownReads delays a store's replies to Get by d. The client times out if the request's deadline is earlier.
func slowDownReads(w *sim.World, store ports.StoreID, d time.Duration) {
	w.Intercept(ports.VerbGet, func(x *sim.Exchange) {
		if x.To.Store == store {
			x.OnReply(func(ports.Reply) { x.Delay(d) })
		}
	})
}

var (
	limitedAtLeader   = readAttempt{leader: true, limited: true}
	limitedAtFollower = readAttempt{replicaRead: true, limited: true}
	unlimitedAtLeader = readAttempt{leader: true}
)

// The timeout is longer than a probe's, after which an ordinary timeout would count against the store.
func TestAttemptTimeoutSkipsASlowLeaderWithoutBlamingIt(t *testing.T) {
	t.Parallel()
	const d = 1500 * time.Millisecond
	c := newCluster(t)
	c.put("a=1")
	slowDownReads(c.w, c.leader(0), 10*time.Second)
	for range 4 {
		attempts, took := c.timedRead(d)
		require.Equal(t, []readAttempt{limitedAtLeader, limitedAtFollower}, attempts)
		require.InDelta(t, d, took, float64(20*time.Millisecond))
		require.False(t, c.db.CachedRegions(1)[0].Doubted)
		for _, s := range c.db.Health().Stores {
			require.Equal(t, app.StoreHealth{ID: s.ID, Address: s.Address}, s)
		}
	}
}

func TestReadEndsAtTheLeaderWithoutItsAttemptTimeout(t *testing.T) {
	t.Parallel()
	const d = 10 * time.Millisecond
	c := newCluster(t)
	c.put("a=1")
	for _, s := range c.w.Stores() {
		slowDownReads(c.w, s.ID, 100*time.Millisecond)
	}
	attempts, took := c.timedRead(d)
	require.Equal(t, []readAttempt{limitedAtLeader, limitedAtFollower, limitedAtFollower, unlimitedAtLeader}, attempts)
	require.InDelta(t, 3*d+100*time.Millisecond, took, float64(d), "there is no backoff")

	attempts, _ = c.timedRead(d, app.ReplicaRead(app.Follower))
	require.Equal(t, []readAttempt{limitedAtFollower, limitedAtFollower, unlimitedAtLeader}, attempts)
}

// The store gets the attempt timeout as its execution deadline, and may report it before the client's timer fires.
func TestStoreThatReportsTheAttemptTimeoutIsNotRetried(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1")
	answerNth(c.w, 1, &ports.GetReply{ReplyHeader: ports.ReplyHeader{
		Fault: &ports.RegionFault{Kind: ports.FaultServerIsBusy, Deadline: true},
	}})
	before := len(c.seen)
	c.timedRead(time.Second)
	require.Len(t, c.seen[before:], 2)
	require.NotEqual(t, c.leader(0), c.seen[before+1].Store)
}

// If the leader does not serve the read, followers that need longer than the timeout must get enough time.
func TestLaterRoundsHaveNoAttemptTimeout(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1")
	leader := c.leader(0)
	intercept(c.w, "client", ports.VerbGet, func(x *sim.Exchange) {
		if x.To.Store == leader {
			x.Fail(ports.CauseConnection)
		} else {
			x.Delay(100 * time.Millisecond)
		}
	})
	_, took := c.timedRead(10 * time.Millisecond)
	require.Less(t, took, 2*time.Second)
}

func TestVotersOnlyKeepsReadsFromLearners(t *testing.T) {
	t.Parallel()
	c := newZonedCluster(t)
	r, learner := c.w.Regions()[0], ports.StoreID(1)
	for _, there := r.PeerOn(learner); there; _, there = r.PeerOn(learner) {
		learner++
	}
	require.True(t, c.w.ChangePeers(r.ID, sim.PeerChange{Store: learner, Kind: sim.ChangeToLearner}))
	c.w.Run(c.w.Now().Add(time.Second), nil)
	db, _ := c.client("reader", app.WithZone(fmt.Sprint("z", learner)))
	for _, policy := range []app.ReplicaPolicy{app.Learner, app.Closest} {
		require.Contains(t, c.readAll(db, c.now(), app.ReplicaRead(policy)), learner)
	}
	for _, policy := range []app.ReplicaPolicy{app.Closest, app.Follower, app.Mixed} {
		require.NotContains(t, c.readAll(db, c.now(), app.ReplicaRead(policy), app.VotersOnly()), learner)
	}
}

func TestInvalidReplicaOptionsAreRejected(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	ts := c.now()
	for _, opts := range [][2]app.ReadOption{{app.AttemptTimeout(-1)}, {app.VotersOnly(), app.ReplicaRead(app.Learner)}} {
		var getErr, beginErr error
		c.do(func(ctx context.Context) {
			_, getErr = c.db.SnapshotAt(ts, opts[0], opts[1]).Get(ctx, b("a"))
			_, beginErr = c.db.Begin(ctx, opts[0], opts[1])
		})
		require.ErrorIs(t, getErr, app.ErrMisuse)
		require.ErrorIs(t, beginErr, app.ErrMisuse)
	}
	require.Empty(t, c.seen)
}
