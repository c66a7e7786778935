package scenarios_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// commitPrimary commits only the primary of a planted transaction, directly in the storage engine.
func (c *cluster) commitPrimary(primary string, start ports.Timestamp) {
	c.t.Helper()
	var reply ports.CommitReply
	c.w.Engine().Commit(&ports.CommitRequest{
		Keys: keyList(primary), Primary: b(primary), StartTS: start, CommitTS: c.now(), IsPrimary: true,
	}, &reply)
	require.Nil(c.t, reply.Err)
}

// The first read bypasses a live lock. The lock is still there after its primary is committed, and the read at the new
// timestamp must not bypass it again.
func TestAdvanceReadsACommittedLockThatAnEarlierReadBypassed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.put("a=old", "z=old")
	start, _ := c.plantLocks(leftover{primary: "a", keys: []string{"z"}, value: "new", ttl: time.Minute})
	tx := c.beginAndLock(c.db)
	c.do(func(ctx context.Context) { require.Equal(t, "z=old", readText(t, ctx, tx, "z")) })
	c.commitPrimary("a", start)
	c.do(func(ctx context.Context) {
		require.NoError(t, errorOf(tx.Advance(ctx)))
		require.Len(t, c.w.Locks(), 1)
		require.Equal(t, "z=new", readText(t, ctx, tx, "z"))
	})
}

// The secondary's lock has not expired, and no request for its resolution arrives.
func TestAsyncCommitLockWithACommittedPrimaryIsReadThrough(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	c.plantAsyncLocks(time.Hour, "new", "a", "z")
	c.commitPrimary("a", c.w.Locks()[0].StartTS)
	remove := c.w.Intercept(ports.VerbResolveLock, func(x *sim.Exchange) { x.Drop() })
	ts := c.now()
	took := c.must(func(ctx context.Context) error {
		require.Equal(t, "new", valueText(ctx, c.db.SnapshotAt(ts), "z"))
		found, err := c.db.SnapshotAt(ts).BatchGet(ctx, keyList("z", "absent"))
		require.Equal(t, "z=new", formatPairs(found))
		return err
	})
	require.Less(t, took, 200*time.Millisecond)
	require.Len(t, c.w.Locks(), 1)
	remove()
	c.awaitUnlocked(time.Minute)
}
