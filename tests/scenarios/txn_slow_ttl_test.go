package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

// slowTTLTest is a cluster with the keys "a", "i" and "r" on the stores 1, 2 and 3, and a writer with default settings.
type slowTTLTest struct {
	*cluster
	writer *app.Client
}

func newSlowTTLTest(t *testing.T) *slowTTLTest {
	c := &slowTTLTest{cluster: newCluster(t, "h", "q")}
	for i, r := range c.w.Regions() {
		c.w.Transfer(r.ID, ports.StoreID(i+1))
	}
	c.writer, _ = c.client("writer", app.WithKnobs(sm.DefaultKnobs()), app.FastCommits())
	return c
}

func (c *slowTTLTest) idle(d time.Duration) { c.w.Run(c.w.Now().Add(d), func() bool { return false }) }

// slowWrite lets one write of the writer take 8 s at store 3, after which its locks get a TTL of a minute.
func (c *slowTTLTest) slowWrite() {
	heal := c.w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) { x.Delay(8 * time.Second) })
	defer heal()
	c.must(func(ctx context.Context) error { return update(ctx, c.writer, "r=slow") })
}

// nextTTL returns the TTL of the writer's next prewrite at store 1, in whole seconds.
func (c *slowTTLTest) nextTTL() (ttl time.Duration) {
	heal := c.w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) {
		ttl = time.Duration(x.Request.(*ports.PrewriteRequest).TTL) * time.Millisecond
	})
	defer heal()
	c.must(func(ctx context.Context) error { return update(ctx, c.writer, "a=probe") })
	return ttl.Round(time.Second)
}

// failStore makes all requests to a store fail until heal is called.
func (c *slowTTLTest) failStore(id ports.StoreID) (heal func()) {
	return c.w.Intercept(ports.VerbNone, func(x *sim.Exchange) {
		if x.To.Store == id {
			x.Fail(ports.CauseConnection)
		}
	})
}

// Only a prewrite that the slow store has applied, with the slow one's priority and a second or more after it, ends the
// long TTL.
func TestQuickPrewriteEndsTheLongTTL(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		after    time.Duration
		key      string
		opts     []app.TxnOption
		rejected bool
		want     time.Duration
	}{
		"at the slow store": {after: time.Second, key: "s", want: 3 * time.Second},
		"at once":           {key: "s", want: time.Minute},
		"at another store":  {after: time.Second, key: "i", want: time.Minute},
		"of high priority":  {after: time.Second, key: "s", opts: []app.TxnOption{app.HighPriority()}, want: time.Minute},
		"rejected":          {after: time.Second, key: "r", rejected: true, want: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			c := newSlowTTLTest(t)
			c.slowWrite()
			c.idle(tc.after)
			c.do(func(ctx context.Context) {
				err := c.writer.Update(ctx, func(_ context.Context, tx *app.Txn) error {
					return tx.Insert(b(tc.key), b("v"))
				}, tc.opts...)
				assert.Equal(t, tc.rejected, errors.Is(err, app.ErrKeyExists), err)
			})
			require.Equal(t, tc.want, c.nextTTL())
		})
	}
}

// A pessimistic primary has the usual TTL when its commit begins, and the commit intends a longer one. The prewrite
// that would grant it waits for the quota, or is lost. Heartbeats must keep the lock from a rival meanwhile.
func TestCommitKeepsAPrimaryThatHasAShorterTTL(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		slowWrite, quota bool
		size             int
	}{
		"slow store, quota":         {slowWrite: true, quota: true, size: 200 << 10},
		"slow store, lost prewrite": {slowWrite: true, size: 1},
		"large, lost prewrite":      {size: 5 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			c := newSlowTTLTest(t)
			c.w.SetResourceGroup(ports.ResourceGroup{Name: "shop", FillRate: 100, BurstLimit: 100})
			opts := []app.TxnOption{app.Pessimistic()}
			if tc.quota {
				opts = append(opts, app.ResourceGroup("shop"))
			}
			var tx *app.Txn
			c.must(func(ctx context.Context) (err error) {
				if tx, err = c.writer.Begin(ctx, opts...); err != nil {
					return err
				}
				return errors.Join(lock(ctx, tx, "a"), tx.Put(b("a"), make([]byte, tc.size)))
			})
			if tc.slowWrite {
				c.slowWrite()
			}
			lose := !tc.quota
			intercept(c.w, "writer", ports.VerbPrewrite, func(x *sim.Exchange) {
				if lose {
					lose = false
					x.Drop()
				}
			})
			commit := c.start(func(ctx context.Context) { assert.NoError(t, errorOf(tx.Commit(ctx))) })
			for !commit.Done() {
				for _, l := range c.w.Locks() {
					require.False(t, ts.Expired(l.StartTS, l.TTL, c.now()), "the primary's lock has expired")
				}
				c.idle(100 * time.Millisecond)
			}
		})
	}
}

// The prewrite is lost. A heartbeat must not grant the long TTL in its place, or a crash would block others for longer
// than three times the age of the transaction.
func TestHeartbeatOfAYoungCommitGrantsNoLongTTL(t *testing.T) {
	t.Parallel()
	c := newSlowTTLTest(t)
	heal := c.w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) { x.Delay(8 * time.Second) })
	slow := c.start(func(ctx context.Context) { assert.NoError(t, update(ctx, c.writer, "r=slow")) })
	c.idle(7900 * time.Millisecond)
	heal()
	var tx *app.Txn
	c.must(func(ctx context.Context) (err error) {
		tx, err = beginAndLock(ctx, c.writer, "a")
		return err
	})
	c.await(slow)
	c.w.Intercept(ports.VerbPrewrite, func(x *sim.Exchange) { x.Drop() })
	requests := countRequests(c.w, "writer")
	c.start(func(ctx context.Context) { _ = errors.Join(putPairs(tx, "a=v"), errorOf(tx.Commit(ctx))) })
	c.idle(time.Second)
	require.Equal(t, 1, requests.count(ports.VerbTxnHeartBeat))
	require.Less(t, c.w.Locks()[0].TTL, uint64(5000))
}

// After a slow write, a store fails for eight seconds during a commit whose caller has one second. The client lives on,
// so it removes its locks soon after the store has returned.
func TestDeadlineCapsTheLongTTL(t *testing.T) {
	t.Parallel()
	for _, pessimistic := range []bool{false, true} {
		t.Run(fmt.Sprint("pessimistic=", pessimistic), func(t *testing.T) {
			c := newSlowTTLTest(t)
			c.slowWrite()
			var opts []app.TxnOption
			if pessimistic {
				opts = append(opts, app.Pessimistic())
			}
			heal := c.failStore(2)
			took := c.do(func(context.Context) {
				ctx, cancel := embed.Context(c.w, time.Second)
				defer cancel()
				err := c.writer.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
					if pessimistic {
						assert.NoError(t, lock(ctx, tx, "a"))
					}
					return putPairs(tx, "a=v", "i=v")
				}, opts...)
				assert.Equal(t, app.Unknown, app.OutcomeOf(err))
			})
			c.idle(8*time.Second - took)
			heal()
			c.awaitUnlocked(5 * time.Second)
		})
	}
}

// A prewrite that is repeated shortly before the deadline gets the time that is left then.
func TestDeadlineCapsTheTTLOfARepeatedPrewrite(t *testing.T) {
	t.Parallel()
	c := newSlowTTLTest(t)
	c.slowWrite()
	c.w.After(c.w.Now().Add(50*time.Second), c.failStore(1))
	c.failStore(2)
	c.do(func(ctx context.Context) { assert.Error(t, update(ctx, c.writer, "a=v", "i=v")) })
	c.idle(10 * time.Second)
	locks := c.w.Locks()
	require.Len(t, locks, 1)
	require.True(t, ts.Expired(locks[0].StartTS, locks[0].TTL, c.now()))
}

// A pool of workers starts at once, so the first primaries are locked before the client knows that writes are slow. The
// heartbeats for them must not start a collapse, nor may the deadlines of the calls shorten the TTL of later locks.
func TestDeadlinesCostNoGoodputBehindAWriteQueue(t *testing.T) {
	t.Parallel()
	const capacity, length = 50, 40
	for name, tc := range map[string]struct {
		workers, locks     int
		perLock, perUpdate time.Duration
	}{
		"transaction": {workers: 200, locks: 1, perLock: time.Hour, perUpdate: 15 * time.Second},
		"lock calls":  {workers: 100, locks: 4, perLock: 5 * time.Second, perUpdate: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			w := newClusterWith(t, sim.Config{Stores: 1, Writes: sim.Capacity{PerSecond: capacity}}).w
			db, _, err := embed.Tasks(w, "pool", 1, app.FastCommits())
			require.NoError(t, err)
			w.DelayPD("", 5*time.Millisecond)
			idle := func(d time.Duration) { w.Run(w.Now().Add(d), func() bool { return false }) }
			transact := func(worker int) error {
				ctx, cancel := embed.Context(w, tc.perUpdate)
				defer cancel()
				return db.Update(ctx, func(_ context.Context, tx *app.Txn) (err error) {
					for i := 0; i < tc.locks && err == nil; i++ {
						ctx, cancel := embed.Context(w, min(tc.perLock, tc.perUpdate))
						err = lock(ctx, tx, fmt.Sprint(worker, "/", i))
						cancel()
					}
					return errors.Join(err, putPairs(tx, fmt.Sprint(worker, "/0=v")))
				}, app.Pessimistic())
			}
			commits := 0
			for i := range tc.workers {
				w.Go("worker", func(task *sim.Task) {
					for {
						if transact(i) == nil {
							commits++
						} else {
							task.Sleep(100 * time.Millisecond)
						}
					}
				})
				idle(time.Second / capacity)
			}
			idle(length * time.Second)
			commits = 0
			idle(length * time.Second)
			require.Greater(t, commits*(tc.locks+1), capacity*length*3/4)
		})
	}
}
