package scenarios_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A commit is blocked in two regions. Each lock is listed until it is gone.
func TestWaitingListsEachLockWhileItBlocks(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	brief, _ := c.plantLocks(leftover{primary: "a", ttl: 2 * time.Second})
	long, _ := c.plantLocks(leftover{primary: "x", ttl: 5 * time.Second})
	tx := c.begin(c.db, "a=1", "x=1")
	require.Empty(t, c.db.Waiting())
	commit := c.start(func(ctx context.Context) { require.NoError(t, errorOf(tx.Commit(ctx))) })
	both := []app.Wait{
		{Waiter: tx.StartTS(), Holder: brief, Key: b("a")}, {Waiter: tx.StartTS(), Holder: long, Key: b("x")},
	}
	c.awaitCondition(time.Second, func() bool { return len(c.db.Waiting()) == 2 }, "the locks are not listed")
	c.w.Run(c.w.Now().Add(time.Second), func() bool {
		require.Equal(t, both, c.db.Waiting(), "the list has no gaps between attempts")
		return false
	})
	c.db.Waiting()[1].Key[0] = '!' // the result belongs to the caller
	c.w.Run(c.w.Now().Add(2*time.Second), nil)
	require.Equal(t, both[1:], c.db.Waiting())
	c.await(commit)
	require.Empty(t, c.db.Waiting())
}

// One lock call waits at the store and another in the client's queue. Both are listed, with keys that have no keyspace
// prefix, until their lock wait timeouts pass.
func TestWaitingListsPessimisticLockCalls(t *testing.T) {
	t.Parallel()
	c := newClusterWith(t, sim.Config{API: sim.APIV2, Keyspaces: testKeyspaces()})
	db, _ := c.client("shop", app.WithKeyspace("app"))
	var starts []ports.Timestamp
	var calls []*sim.Task
	for i := range 3 {
		calls = append(calls, c.start(func(ctx context.Context) {
			tx, err := db.Begin(ctx, app.Pessimistic())
			require.NoError(t, err)
			starts = append(starts, tx.StartTS())
			_, err = tx.Lock(ctx, keyList("k"), app.WaitUpTo(10*time.Second))
			require.Equal(t, i == 0, err == nil, err)
		}))
		c.w.Run(c.w.Now().Add(2*time.Second), nil)
	}
	require.Equal(t, []app.Wait{{Waiter: starts[1], Holder: starts[0], Key: b("k")}, {Waiter: starts[2], Key: b("k")}},
		db.Waiting())
	c.await(calls...)
	require.Empty(t, db.Waiting())
}
