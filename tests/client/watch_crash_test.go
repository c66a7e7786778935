package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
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
