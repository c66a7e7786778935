package client_test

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

// Only a prewrite that the slow store has applied, a second or more after the slow one, ends the long TTL.
func TestQuickPrewriteEndsTheLongTTL(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		after    time.Duration
		key      string
		rejected bool
		want     time.Duration
	}{
		"at the slow store": {after: time.Second, key: "s", want: 3 * time.Second},
		"at once":           {key: "s", want: time.Minute},
		"at another store":  {after: time.Second, key: "i", want: time.Minute},
		"rejected":          {after: time.Second, key: "r", rejected: true, want: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			c := newSlowTTLTest(t)
			c.slowWrite()
			c.idle(tc.after)
			c.do(func(ctx context.Context) {
				err := c.writer.Update(ctx, func(_ context.Context, tx *app.Txn) error { return tx.Insert(b(tc.key), b("v")) })
				assert.Equal(t, tc.rejected, errors.Is(err, app.ErrKeyExists), err)
			})
			require.Equal(t, tc.want, c.nextTTL())
		})
	}
}

// A pessimistic primary has the usual TTL when its commit begins, and the commit intends a longer one. The prewrite that
// would grant it waits for the quota, or is lost. Heartbeats must keep the lock from a rival meanwhile.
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

// A primary that a call with much time has locked keeps its long TTL, whatever the commit's deadline is. The client waits
// for that TTL, and then removes the lock.
func TestClientResolvesAPrimaryWithALongTTL(t *testing.T) {
	t.Parallel()
	c := newSlowTTLTest(t)
	c.slowWrite()
	heal := c.failStore(2)
	c.do(func(ctx context.Context) {
		tx, err := beginAndLock(ctx, c.writer, "a")
		assert.NoError(t, errors.Join(err, putPairs(tx, "a=v", "i=v")))
		ctx, cancel := embed.Context(c.w, time.Second)
		defer cancel()
		assert.Equal(t, app.Unknown, app.OutcomeOf(errorOf(tx.Commit(ctx))))
	})
	c.idle(8 * time.Second)
	heal()
	c.awaitUnlocked(time.Minute)
}
