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

// lockBehindFullQueue locks a key whose wait queue is full for the given time, and which is free afterwards. As in
// TiKV, a request that does not wait gets the lock's holder instead. Only the leader may get lock requests.
func (c *cluster) lockBehindFullQueue(full time.Duration, opts ...app.LockOption) (took time.Duration, err error) {
	other, _ := c.client("holder")
	var holder *app.Txn
	c.must(func(ctx context.Context) (err error) {
		if holder, err = beginAndLock(ctx, other, "child"); err != nil {
			return err
		}
		return errorOf(holder.Lock(ctx, keyList("parent"), app.Shared()))
	})
	released := false
	release := c.start(func(ctx context.Context) {
		c.w.Current().Sleep(full)
		released = holder.Rollback(ctx) == nil
	})
	intercept(c.w, "client", ports.VerbPessimisticLock, func(x *sim.Exchange) {
		if x.To.Store != c.leader(0) {
			c.t.Errorf("a lock request goes to the follower on store %d", x.To.Store)
		}
		if !released && x.Request.(*ports.PessimisticLockRequest).WaitTimeout >= 0 {
			x.AnswerRegionError(ports.RegionFault{Kind: ports.FaultServerIsBusy, Text: "shared lock wait queue is full"})
		}
	})
	took = c.do(func(ctx context.Context) {
		var tx *app.Txn
		if tx, err = c.db.Begin(ctx, app.Pessimistic()); err == nil {
			_, err = tx.Lock(ctx, keyList("parent"), opts...)
			_ = tx.Rollback(ctx)
		}
	})
	for _, s := range c.db.Health().Stores {
		require.Equal(c.t, app.StoreHealth{ID: s.ID, Address: s.Address}, s)
	}
	c.await(release)
	return took, err
}

func TestFullLockQueueIsALockWait(t *testing.T) {
	t.Parallel()
	const slack = 150 * time.Millisecond
	for _, wait := range []time.Duration{20 * time.Millisecond, 100 * time.Millisecond, 1500 * time.Millisecond} {
		took, err := newCluster(t).lockBehindFullQueue(2*time.Second, app.WaitUpTo(wait))
		require.ErrorIs(t, err, app.ErrLockTimeout, wait)
		require.InDelta(t, wait+slack/2, took, float64(slack/2), wait)

		took, err = newCluster(t).lockBehindFullQueue(wait)
		require.NoError(t, err, wait)
		require.Less(t, took, wait+slack)
	}
	_, err := newCluster(t).lockBehindFullQueue(time.Second, app.NoWait())
	require.ErrorIs(t, err, app.ErrLocked)
}

func TestOtherRegionErrorsAreNoLockWait(t *testing.T) {
	t.Parallel()
	for _, f := range []ports.RegionFault{
		{Kind: ports.FaultServerIsBusy, Text: "scheduler is busy"}, {Kind: ports.FaultStaleCommand},
	} {
		c, requests := newCluster(t), 0
		intercept(c.w, "client", ports.VerbPessimisticLock, func(x *sim.Exchange) {
			if requests++; requests == 1 {
				x.AnswerRegionError(f)
			}
		})
		c.must(func(ctx context.Context) error {
			tx, err := c.db.Begin(ctx, app.Pessimistic())
			if err != nil {
				return err
			}
			defer tx.Rollback(ctx)
			return errorOf(tx.Lock(ctx, keyList("k"), app.NoWait()))
		})
		require.Equal(t, 2, requests)
	}
}
