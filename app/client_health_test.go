package app

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// An operation's memory is freed when its call ends. Cached regions stay for a while.
func TestUsageDropsWhenCallsEnd(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		require.Equal(t, Usage{}, db.Usage())
		put(t, db, "a=1")
		advanceTime(time.Second)
		require.Equal(t, Usage{Regions: db.Usage().Regions}, db.Usage())
		require.Positive(t, db.Usage().Regions)
		c.setBehaviorForAll(hung)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			_, err := db.SnapshotAt(1).Get(ctx, b("a"))
			require.ErrorIs(t, err, context.Canceled)
		}()
		advanceTime(time.Second)
		require.Equal(t, 1, db.Usage().Operations)
		cancel()
		<-done
		require.Zero(t, db.Usage().Operations)
	})
}

func TestHealthHasNewestTimestamp(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *cluster, db *Client) {
		_, err := db.Timestamp(t.Context())
		require.NoError(t, err)
		ts, err := db.Timestamp(t.Context())
		require.NoError(t, err)
		require.Equal(t, ts, db.Health().Timestamp)
	})
}
