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

// newest returns the result of Client.Get, which must succeed.
func (c *cluster) newest(key string) string {
	c.t.Helper()
	var value []byte
	c.must(func(ctx context.Context) (err error) {
		value, err = c.db.Get(ctx, b(key))
		return err
	})
	return string(value)
}

func TestGetRequestsNoTimestamp(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("a=1")
	allocated, before := c.w.Allocated(), len(c.seen)
	require.Equal(t, "1", c.newest("a"))
	var err error
	c.do(func(ctx context.Context) { _, err = c.db.Get(ctx, b("absent")) })
	require.ErrorIs(t, err, app.ErrNotFound)
	require.Equal(t, allocated, c.w.Allocated())
	require.Len(t, c.seen[before:], 2)
}

// An async commit is acknowledged while all its keys, also the primary, are only locked.
func TestGetSeesAnAsyncCommitThatHasLeftOnlyLocks(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"a", "z"} {
		c := newCluster(t, "m")
		c.put("a=old", "z=old")
		writer, process := c.client("writer", app.FastCommits())
		intercept(c.w, "writer", ports.VerbCommit, func(x *sim.Exchange) { x.Drop() })
		commit, err := c.commit(c.begin(writer, "a=new", "z=new"))
		require.NoError(t, err)
		require.Equal(t, app.AsyncCommit, commit.Mode)
		process.Crash()
		require.Len(t, c.w.Locks(), 2)
		require.Equal(t, "new", c.newest(key))
	}
}

func TestGetSeesOnlyCommittedTwoPhaseLocks(t *testing.T) {
	t.Parallel()
	for committed, want := range map[bool]string{false: "old", true: "new"} {
		c := newCluster(t, "m")
		c.put("a=old", "z=old")
		c.plantLocks(leftover{primary: "a", keys: []string{"z"}, value: "new", ttl: time.Hour, commit: committed})
		require.Equal(t, want, c.newest("a"))
		require.Equal(t, want, c.newest("z"))
	}
}

// A serializable transaction reads "open" and writes "order". While its commit request is delayed, a second one deletes
// "open" and returns. The order precedes that deletion, so a later read should find it.
func TestGetCanSeeTheReadOnlyAnomalyAndViewCannot(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.put("open=yes")
	require.NoError(t, c.w.Script("delay by=2s verb=Commit key=order"))
	order := c.start(func(ctx context.Context) {
		require.NoError(t, c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
			if _, err := tx.Get(ctx, b("open")); err != nil {
				return err
			}
			return putPairs(tx, "order=1")
		}, app.Serializable()))
	})
	c.w.Run(c.w.Now().Add(700*time.Millisecond), nil)
	c.must(func(ctx context.Context) error {
		closeShop := func(_ context.Context, tx *app.Txn) error { return tx.Delete(b("open")) }
		return c.db.Update(ctx, closeShop, app.Serializable())
	})
	c.must(func(ctx context.Context) error {
		require.ErrorIs(t, errorOf(c.db.Get(ctx, b("order"))), app.ErrNotFound)
		return c.db.View(ctx, func(ctx context.Context, s *app.Snapshot) error { return errorOf(s.Get(ctx, b("order"))) })
	})
	c.await(order)
}
