package scenarios_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A client falls silent between its prewrite and its commit. A watch can pass its locks only when they have expired.
func TestCrashedClientDelaysAWatchByTheTTLOfItsLocks(t *testing.T) {
	t.Parallel()
	for name, k := range map[string]struct {
		option   app.TxnOption
		from, to time.Duration
	}{
		"optimistic":  {nil, 3 * time.Second, 8 * time.Second},
		"pessimistic": {app.Pessimistic(), 3 * time.Second, 8 * time.Second},
		"pipelined":   {app.Pipelined(), 20 * time.Second, 23 * time.Second},
	} {
		c := newCluster(t)
		f := c.follow(c.db, c.now())
		victim, _ := c.client("victim")
		crashed := false
		intercept(c.w, "victim", ports.VerbNone, func(x *sim.Exchange) {
			crashed = crashed || x.Request.Verb() == ports.VerbCommit
			if crashed {
				x.Hold()
			}
		})
		c.start(func(ctx context.Context) {
			_ = victim.Update(ctx, func(ctx context.Context, tx *app.Txn) error { // it never gets a response
				require.NoError(t, putPairs(tx, "b=1"))
				if name == "pipelined" {
					return tx.Flush(ctx)
				}
				return lock(ctx, tx, "b")
			}, k.option)
		})
		c.awaitCondition(15*time.Second, func() bool { return crashed }, "the client does not commit")
		began := c.w.Now()
		c.must(func(ctx context.Context) error { return update(ctx, c.db, "c=1") })
		require.Equal(t, "c=1", f.catchUp(k.to), name)
		require.Greater(t, c.w.Now().Sub(began), k.from, name)
	}
}

// Slow writes give a lock a TTL of up to a minute. The watch passes it at most four seconds after it has expired.
func TestLongTTLOfACrashedClientDelaysAWatch(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	f := c.follow(c.db, c.now())
	c.plantLocks(leftover{primary: "b", value: "1", ttl: time.Minute})
	c.must(func(ctx context.Context) error { return update(ctx, c.db, "c=1") })
	c.idle(time.Minute - time.Second)
	require.Empty(t, f.changes)
	require.Equal(t, "c=1", f.catchUp(6*time.Second))
}

// The locks of a crashed client have all expired, and one of them is stale. Every three seconds a reader resolves the
// oldest, so that the resolved timestamp never stands still for long.
func TestSeveralOldLocksDelayAWatchOnlyOnce(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	f := c.follow(c.db, c.now())
	c.idle(2 * time.Second)
	keys := []string{"b", "c", "d", "e"}
	for _, k := range append(keys, "f") {
		c.plantLocks(leftover{primary: k, value: "1", ttl: time.Millisecond})
	}
	c.deleteWithLocks(keyRange("f", "g"))
	c.must(func(ctx context.Context) error { return update(ctx, c.db, "h=1") })
	c.w.Go("reader", func(task *sim.Task) {
		ctx, cancel := embed.Context(c.w, taskTimeout)
		defer cancel()
		for _, k := range keys {
			task.Sleep(3 * time.Second)
			snap, err := c.db.Snapshot(ctx)
			require.NoError(t, err)
			require.ErrorIs(t, errorOf(snap.Get(ctx, b(k))), app.ErrNotFound)
		}
	})
	require.Equal(t, "h=1", f.catchUp(time.Second+watchSlack))
	c.idle(5 * time.Second)
}
