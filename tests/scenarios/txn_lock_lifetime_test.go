package scenarios_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// remainingTTL returns the time until a lock expires, by PD's clock.
func (c *cluster) remainingTTL(l ports.Lock) time.Duration {
	return time.Duration(l.StartTS.Physical()+int64(l.TTL)-c.now().Physical()) * time.Millisecond
}

// A lock's TTL counts from start_ts, so it must include the transaction's age.
func TestPessimisticLockIsAlwaysAboutOneTTLFromExpiry(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	tx := c.beginAndLock(c.db)
	c.w.Run(c.w.Now().Add(10*time.Second), nil)
	c.must(func(ctx context.Context) error { return lock(ctx, tx, "k") })
	require.InDelta(t, 3, c.remainingTTL(c.w.Locks()[0]).Seconds(), 0.1)
	for range 60 {
		c.w.Run(c.w.Now().Add(time.Second), nil)
		left := c.remainingTTL(c.w.Locks()[0])
		require.Positive(t, left)
		require.LessOrEqual(t, left, 20*time.Second)
	}
}

// The first call locks "a" and then fails on "z". The second call locks other keys.
func TestHeartbeatsFollowThePrimaryAfterAFailedLock(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	holder, tx := c.beginAndLock(c.db, "z"), c.beginAndLock(c.db)
	c.do(func(ctx context.Context) {
		require.ErrorIs(t, errorOf(tx.Lock(ctx, keyList("a", "z"), app.NoWait())), app.ErrLocked)
	})
	c.must(holder.Rollback)
	c.must(func(ctx context.Context) error { return lock(ctx, tx, "c", "d") })
	c.w.Run(c.w.Now().Add(time.Minute), nil)
	locks := c.w.Locks()
	require.Len(t, locks, 2)
	for _, l := range locks {
		require.Equal(t, "c", string(l.Primary))
	}
	require.Positive(t, c.remainingTTL(locks[0]))
}

func TestEarlierOfDeadlineAndWaitLimitEndsALockWait(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	c := newCluster(t)
	c.beginAndLock(c.db, "held")
	other, _ := c.client("other")
	for _, tt := range []struct {
		key            string
		deadline, wait time.Duration
		want           error
		took           time.Duration
	}{
		{"held", 0, 800 * ms, context.DeadlineExceeded, 0},
		{"held", 200 * ms, 800 * ms, context.DeadlineExceeded, 200 * ms},
		{"held", 600 * ms, 150 * ms, app.ErrLockTimeout, 150 * ms},
		{"held", 1200 * ms, 900 * ms, app.ErrLockTimeout, 900 * ms},
		{"free", 100 * ms, time.Minute, nil, 0},
	} {
		tx := c.beginAndLock(other)
		var err error
		took := c.do(func(context.Context) {
			ctx, cancel := embed.Context(c.w, tt.deadline)
			defer cancel()
			_, err = tx.Lock(ctx, keyList(tt.key), app.WaitUpTo(tt.wait))
		})
		require.ErrorIs(t, err, tt.want, "%+v", tt)
		require.InDelta(t, tt.took.Seconds(), took.Seconds(), 0.05, "%+v", tt)
		c.must(tx.Rollback)
	}
}

func TestRollbackWithACancelledContextReleasesItsLocks(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "m")
	tx := c.beginAndLock(c.db, "a", "z")
	c.must(func(context.Context) error {
		ctx, cancel := embed.Context(c.w, taskTimeout)
		cancel()
		return tx.Rollback(ctx)
	})
	c.awaitUnlocked(500 * time.Millisecond)
}

func TestRollbackGrantsAllWaitingSharedLocks(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	owner := c.beginAndLock(c.db, "k")
	var tasks []*sim.Task
	var failure error
	for _, own := range []string{"a", "b"} {
		tx := c.beginAndLock(c.db, own)
		tasks = append(tasks, c.start(func(ctx context.Context) {
			_, err := tx.Lock(ctx, keyList("k"), app.Shared())
			failure = errors.Join(failure, err)
		}))
	}
	c.w.Run(c.w.Now().Add(500*time.Millisecond), nil)
	require.False(t, tasks[0].Done() || tasks[1].Done())
	c.must(owner.Rollback)
	c.await(tasks...)
	require.NoError(t, failure)
}
