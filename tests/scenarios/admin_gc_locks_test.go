package scenarios_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/ports"
)

// No lock has expired when GC meets it.
func TestGCDecidesEachKindOfLockBelowTheSafePoint(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	c := newCluster(t, "m")
	c.plantLocks(leftover{primary: "a1", keys: []string{"z1"}, value: "aborted", ttl: day})
	c.plantAsyncLocks(day, "async", "a2", "z2")
	start, _ := c.plantLocks(leftover{primary: "a3", keys: []string{"z3"}, value: "committed", ttl: day, commit: true})
	// The committed transaction has also left the lock of a failed call, which names itself as the primary.
	for key, start := range map[string]ports.Timestamp{"a0": start, "a4": c.now()} {
		c.w.Engine().PessimisticLock(&ports.PessimisticLockRequest{
			Mutations: []ports.Mutation{{Kind: ports.KindPessimisticLock, Key: b(key)}}, Primary: b(key),
			StartTS: start, ForUpdateTS: start, TTL: uint64(day.Milliseconds()),
		}, &ports.PessimisticLockReply{})
	}
	require.Len(t, c.w.Locks(), 7)
	c.w.Run(c.w.Now().Add(time.Minute), nil)
	var err error
	task := c.w.Go("gc", func(*sim.Task) {
		ctx, cancel := embed.Context(c.w, time.Hour)
		defer cancel()
		_, err = c.db.Admin().GC(ctx, time.Second)
	})
	c.awaitCondition(time.Hour, task.Done, "GC has finished")
	require.NoError(t, err)
	require.Empty(t, c.w.Locks())
	require.Equal(t, "a2=async a3=committed z2=async z3=committed", c.scan())
}
