package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// limitedClient opens a client with a store limit, which has the region of the key "a" in its cache.
func (c *cluster) limitedClient(limit int, opts ...app.ClientOption) *app.Client {
	db, _ := c.client("limited", append(opts, app.WithStoreLimit(limit))...)
	c.must(func(ctx context.Context) error { return update(ctx, db, "a=1") })
	c.awaitUnlocked(time.Second)
	return db
}

// occupySlot starts a read of the key "slow", whose reply takes d, and returns when it is in flight.
func (c *cluster) occupySlot(db *app.Client, d time.Duration) *sim.Task {
	sent := false
	intercept(c.w, "limited", ports.VerbGet, func(x *sim.Exchange) {
		if !sent && string(x.Request.(*ports.GetRequest).Key) == "slow" {
			sent = true
			x.OnReply(func(ports.Reply) { x.Delay(d) })
		}
	})
	task := c.start(func(ctx context.Context) { _, _ = db.Get(ctx, b("slow")) })
	c.awaitCondition(time.Second, func() bool { return sent }, "the read is not sent")
	return task
}

func TestStoreLimitBoundsRequestsInFlightToEachStore(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	for i, r := range c.w.Regions() {
		c.w.Transfer(r.ID, ports.StoreID(i+1))
	}
	c.put("a=1", "z=2")
	db := c.limitedClient(2)
	inFlight, most := map[ports.StoreID]int{}, map[ports.StoreID]int{}
	intercept(c.w, "limited", ports.VerbGet, func(x *sim.Exchange) {
		inFlight[x.To.Store]++
		most[x.To.Store] = max(most[x.To.Store], inFlight[x.To.Store])
		x.OnReply(func(ports.Reply) {
			holdFor(c.w, x, 100*time.Millisecond, func() {
				inFlight[x.To.Store]--
				x.Release()
			})
		})
	})
	began := c.w.Now()
	var tasks []*sim.Task
	errs := make([]error, 20)
	for i := range errs {
		tasks = append(tasks, c.start(func(ctx context.Context) { _, errs[i] = db.Get(ctx, b("az"[i%2:i%2+1])) }))
	}
	c.await(tasks...)
	require.NoError(t, errors.Join(errs...))
	require.Equal(t, map[ports.StoreID]int{1: 2, 2: 2}, most)
	require.InDelta(t, 500*time.Millisecond, c.w.Now().Sub(began), float64(50*time.Millisecond))
}

func TestStoreLimitServesByPriorityAndThenByArrival(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db := c.limitedClient(1)
	tasks := []*sim.Task{c.occupySlot(db, 100*time.Millisecond)}
	var order []string
	intercept(c.w, "limited", ports.VerbGet, func(x *sim.Exchange) {
		order = append(order, string(x.Request.(*ports.GetRequest).Key))
	})
	priorities := map[byte]app.SnapshotOption{'l': app.LowPriority(), 'h': app.HighPriority()}
	for _, key := range []string{"l1", "n1", "h1", "l2", "n2", "h2"} {
		tasks = append(tasks, c.start(func(ctx context.Context) { _, _ = db.Get(ctx, b(key), priorities[key[0]]) }))
		c.w.Run(c.w.Now().Add(time.Millisecond), nil)
	}
	c.await(tasks...)
	require.Equal(t, []string{"h1", "h2", "n1", "n2", "l1", "l2"}, order)
}

// A one-phase commit whose prewrite is in flight has an unknown outcome. A prewrite that waits in the client is not in
// flight.
func TestWriteThatEndsAtTheStoreLimitIsCertainlyNotApplied(t *testing.T) {
	t.Parallel()
	const patience = 100 * time.Millisecond
	for name, want := range map[string]error{
		"cancel": app.ErrCancelled, "deadline": app.ErrUnavailable, "default timeout": app.ErrUnavailable,
	} {
		c := newCluster(t)
		db := c.limitedClient(1, app.FastCommits(), app.WithDefaultTimeout(patience))
		tx := c.begin(db, "a=2")
		slow, sent := c.occupySlot(db, 5*patience), countRequests(c.w, "limited")
		var err error
		took := c.do(func(context.Context) {
			var ctx context.Context
			switch name {
			case "cancel":
				var cancel context.CancelFunc
				ctx, cancel = embed.Context(c.w, time.Minute)
				c.w.After(c.w.Now().Add(patience), cancel)
			case "deadline":
				var cancel context.CancelFunc
				ctx, cancel = embed.Context(c.w, patience)
				defer cancel()
			default:
				ctx = context.Background()
			}
			_, err = tx.Commit(ctx)
		})
		require.InDelta(t, patience, took, float64(10*time.Millisecond), name)
		require.ErrorIs(t, err, want, name)
		require.Equal(t, app.Aborted, app.OutcomeOf(err), name)
		require.ErrorContains(t, err, fmt.Sprint("waited at the limit of requests in flight to store ", c.leader(0)), name)

		c.await(slow)
		c.must(func(ctx context.Context) error { _, err := db.Get(ctx, b("a")); return err })
		require.Equal(t, 1, sent.total(), "%s: only the last read is sent", name)
		require.False(t, db.Health().Stores[0].Suspect, name)
	}
}

// The store still works on the request of a cancelled call.
func TestCancelledRequestKeepsItsSlotUntilItsResponse(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db := c.limitedClient(1)
	delayReplies(c.w, c.leader(0), 200*time.Millisecond)
	var cost app.Cost
	c.must(func(ctx context.Context) error {
		brief, cancel := embed.Context(c.w, time.Minute)
		c.w.After(c.w.Now().Add(5*time.Millisecond), cancel)
		_, _ = db.Get(brief, b("a"))
		_, err := db.Get(ctx, b("a"), app.ReportCost(&cost))
		return err
	})
	require.InDelta(t, 195*time.Millisecond, cost.Pauses.Stores, float64(10*time.Millisecond))
}

func TestFullStoreDelaysNeitherLocksNorHeartbeatsNorRollbacks(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db := c.limitedClient(1)
	slow, sent := c.occupySlot(db, 20*time.Second), countRequests(c.w, "limited")
	var tx *app.Txn
	c.must(func(ctx context.Context) (err error) {
		if tx, err = db.Begin(ctx, app.Pessimistic()); err == nil {
			_, err = tx.Lock(ctx, keyList("a"))
		}
		return err
	})
	c.awaitCondition(15*time.Second, func() bool { return sent.count(ports.VerbTxnHeartBeat) > 0 }, "no heartbeat")
	c.must(tx.Rollback)
	c.awaitUnlocked(100 * time.Millisecond)
	require.False(t, slow.Done())
}

func TestFullStoreDoesNotDelayTheCommitOfPrewrittenKeys(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db := c.limitedClient(1)
	tx := c.begin(db, "a=2")
	var slow *sim.Task
	intercept(c.w, "limited", ports.VerbPrewrite, func(*sim.Exchange) {
		slow = c.start(func(ctx context.Context) { _, _ = db.Get(ctx, b("slow")) })
	})
	intercept(c.w, "limited", ports.VerbGet, func(x *sim.Exchange) { x.Delay(10 * time.Second) })
	_, err := c.commit(tx)
	require.NoError(t, err)
	require.False(t, slow.Done())
}

// The store finds a deadlock only while the requests of all its transactions wait there.
func TestDeadlockIsDetectedWithAStoreLimitOfOne(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db := c.limitedClient(1)
	var txns [2]*app.Txn
	keys := keyList("a", "z")
	for i := range txns {
		c.must(func(ctx context.Context) (err error) {
			if txns[i], err = db.Begin(ctx, app.Pessimistic()); err == nil {
				_, err = txns[i].Lock(ctx, keys[i:i+1])
			}
			return err
		})
	}
	var errs [2]error
	var tasks []*sim.Task
	for i, tx := range txns {
		tasks = append(tasks, c.start(func(ctx context.Context) {
			_, errs[i] = tx.Lock(ctx, keys[1-i:2-i])
			_ = tx.Rollback(ctx)
		}))
	}
	c.await(tasks...)
	require.ErrorIs(t, errors.Join(errs[:]...), app.ErrDeadlock)
	require.Contains(t, errs, nil)
}

func TestRequestsLeaveTheQueueOfAStoreThatHangs(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, hung := c.limitedClient(1), c.leader(0)
	require.NoError(t, c.w.Script(fmt.Sprintf("hang store=%d", hung)))
	sent := 0
	intercept(c.w, "limited", ports.VerbGet, func(x *sim.Exchange) {
		if x.To.Store == hung {
			sent++
		}
	})
	var tasks []*sim.Task
	errs := make([]error, 30)
	for i := range errs {
		tasks = append(tasks, c.start(func(ctx context.Context) { _, errs[i] = db.Get(ctx, b("a")) }))
	}
	c.await(tasks...)
	require.NoError(t, errors.Join(errs...))
	require.Less(t, sent, 10, "each waiting request was sent to the store in turn")
}

func TestReadThatWaitsAtTheStoreLimitTriesAnotherReplica(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, ts := c.limitedClient(1), c.now()
	c.occupySlot(db, 10*time.Second)
	took := c.must(func(ctx context.Context) error {
		_, err := db.SnapshotAt(ts, app.AttemptTimeout(50*time.Millisecond)).Get(ctx, b("a"))
		return err
	})
	require.InDelta(t, 60*time.Millisecond, took, float64(10*time.Millisecond))
}

// No heartbeat can keep a secondary lock alive before the primary is locked, so a reader would roll it back.
func TestCommitLocksNothingWhileItsPrimaryWaitsAtTheStoreLimit(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "t")
	for i, r := range c.w.Regions() {
		c.w.Transfer(r.ID, ports.StoreID(i+1))
	}
	c.put("a=0", "z=0")
	db := c.limitedClient(1)
	tx := c.begin(db, "a=2", "z=2")
	c.occupySlot(db, 6*time.Second)
	var err error
	commit := c.start(func(ctx context.Context) { _, err = tx.Commit(ctx) })
	for range 10 { // the wait outlasts the locks' TTL, and the primary's prewrite asks a follower for the leader
		c.do(func(context.Context) { c.w.Current().Sleep(500 * time.Millisecond) })
		require.Empty(t, c.w.Locks())
	}
	c.await(commit)
	require.NoError(t, err)
	require.Equal(t, "a=2 z=2", c.scan())
}

func TestStoreLimitKeepsOnePhaseCommitIfThePrimaryIsNotTheFirstKey(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db := c.limitedClient(1, app.FastCommits())
	sent := countRequests(c.w, "limited")
	c.must(func(ctx context.Context) error {
		return db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			return errors.Join(errorOf(tx.Lock(ctx, keyList("z"))), putPairs(tx, "a=2", "z=2"))
		}, app.Pessimistic())
	})
	require.Equal(t, 1, sent.count(ports.VerbPrewrite))
}

// The store passes its probes, and a read that never ends occupies its only slot.
func TestCallsLeaveTheQueueOfAFormerLeader(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		deadline time.Duration
		silentPD bool
		failures int
	}{
		{200 * time.Millisecond, false, 1}, {200 * time.Millisecond, true, 1}, {time.Second, false, 1},
		{3 * time.Second, false, 0}, {3 * time.Second, true, 0},
	} {
		c := newCluster(t)
		db, old := c.limitedClient(1), c.leader(0)
		s, failures := db.SnapshotAt(c.now()), 0
		c.must(func(ctx context.Context) error { return errorOf(s.Get(ctx, b("a"))) })
		c.occupySlot(db, time.Minute)
		c.do(func(context.Context) {
			c.w.Current().Sleep(3 * time.Second)
			transferAllLeaders(c.w, old%3+1)
			if c.w.Current().Sleep(time.Second); x.silentPD {
				c.w.SilencePD(time.Minute)
			}
			for range 10 {
				ctx, cancel := embed.Context(c.w, x.deadline)
				if errorOf(s.Get(ctx, b("a"))) != nil {
					failures++
				}
				cancel()
			}
		})
		require.Equal(t, x.failures, failures, "%+v", x)
		c.w.ResumePD()
	}
}

func TestCallKeepsItsPlaceWhileItChecksTheLeader(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, leader := c.limitedClient(1), c.leader(0)
	tasks := []*sim.Task{c.occupySlot(db, 5*time.Second)}
	var order []string
	intercept(c.w, "limited", ports.VerbGet, func(x *sim.Exchange) {
		if x.To.Store == leader {
			order = append(order, string(x.Request.(*ports.GetRequest).Key))
		}
	})
	keys := []string{"1", "2", "3", "4", "5", "6"}
	for _, key := range keys {
		tasks = append(tasks, c.start(func(ctx context.Context) { _, _ = db.Get(ctx, b(key)) }))
		c.do(func(context.Context) { c.w.Current().Sleep(700 * time.Millisecond) })
	}
	c.await(tasks...)
	require.Equal(t, keys, order)
}

func TestLongQueueThatMovesCausesNoOtherRequests(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	db, requests, queries := c.limitedClient(1), 0, 0
	intercept(c.w, "limited", ports.VerbGet, func(x *sim.Exchange) {
		requests++
		x.Delay(100 * time.Millisecond)
	})
	c.w.InterceptPD(func(x *sim.PDExchange) {
		if x.Query != nil && x.Query.Kind == ports.QueryRegions {
			queries++
		}
	})
	var tasks []*sim.Task
	errs := make([]error, 50)
	for i := range errs {
		tasks = append(tasks, c.start(func(ctx context.Context) { _, errs[i] = db.Get(ctx, b("a")) }))
	}
	c.await(tasks...)
	require.NoError(t, errors.Join(errs...))
	require.Equal(t, len(errs), requests)
	require.Zero(t, queries)
}

func TestInvalidOptionsForStoresAreRejected(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	for _, x := range []struct {
		option app.ClientOption
		want   string
	}{
		{app.WithStoreLimit(-1), "WithStoreLimit"},
		{app.WithConnections(-1), "WithConnections"},
		{app.WithConnections(65), "WithConnections"},
		{app.WithKeepalive(9*time.Second, 0), "interval"},
		{app.WithKeepalive(0, 40*time.Millisecond), "timeout"},
	} {
		_, _, err := embed.Tasks(c.w, "invalid", 1, x.option)
		require.ErrorIs(t, err, app.ErrMisuse)
		require.ErrorContains(t, err, x.want)
	}
	c.client("valid", app.WithConnections(64), app.WithKeepalive(10*time.Second, 50*time.Millisecond))
}

// The error of a request that is not retried does not claim that the request still waits for a slot.
func TestRequestThatIsNotRetriedAwaitsNoSlot(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t)
	db, _ := c.client("limited", app.WithStoreLimit(1))
	intercept(c.w, "limited", ports.VerbRawCoprocessor, func(x *sim.Exchange) {
		c.w.Split(b("m"))
		x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultEpochNotMatch, Regions: c.w.Regions()})
	})
	var e *app.Error
	c.do(func(ctx context.Context) {
		require.ErrorAs(t, errorOfLoop(db.Raw().Coprocessor(ctx, "count", "*", app.KeyRange{}, nil)), &e)
	})
	require.Equal(t, app.Unknown, e.Outcome)
	require.Zero(t, e.Awaited)
}
