package scenarios_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// PD's clock steps back just before a crashed client's lock expires, so the lock keeps its last millisecond for 3 s.
func TestLockWaitBacksOffWhilePDsClockStandsStill(t *testing.T) {
	t.Parallel()
	const stall = 3 * time.Second
	type call func(context.Context, *app.Client, app.TxnID) error
	inUpdate := func(step txnStep, opts ...app.TxnOption) call {
		return func(ctx context.Context, db *app.Client, _ app.TxnID) error { return db.Update(ctx, step, opts...) }
	}
	write := func(_ context.Context, tx *app.Txn) error { return putPairs(tx, "k=new") }
	for name, test := range map[string]struct {
		call      call
		maxChecks int
	}{
		"get": {inUpdate(getKey("k")), 50},
		"batch get": {inUpdate(func(ctx context.Context, tx *app.Txn) error {
			return errorOf(tx.BatchGet(ctx, keyList("j", "k")))
		}), 50},
		"scan": {inUpdate(func(ctx context.Context, tx *app.Txn) error {
			return loopError(tx.Scan(ctx))
		}), 50},
		"outcome": {func(ctx context.Context, db *app.Client, id app.TxnID) error {
			if _, err := db.ResolveOutcome(ctx, id); !errors.Is(err, app.ErrTxnAborted) {
				return errors.Join(errors.New("not aborted"), err)
			}
			return nil
		}, 50},
		// Writers check the lock of a young transaction every 20 ms.
		"commit": {inUpdate(write), 200},
		"flush":  {inUpdate(write, app.Pipelined()), 200},
		"lock": {inUpdate(func(ctx context.Context, tx *app.Txn) error {
			return errors.Join(lock(ctx, tx, "k"), write(ctx, tx))
		}, app.Pessimistic()), 200},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.put("k=old")
			owner := c.begin(c.db, "k=crashed")
			id, err := owner.ID()
			require.NoError(t, err)
			c.w.StepClock(-stall)
			// The lock has no min_commit_ts, so readers cannot bypass it.
			c.w.Engine().Prewrite(&ports.PrewriteRequest{
				Mutations: []ports.Mutation{{Key: b("k"), Value: b("crashed")}}, Primary: b("k"), StartTS: owner.StartTS(),
				TTL: uint64(c.now().Physical()-owner.StartTS().Physical()) + 1,
			}, &ports.PrewriteReply{})
			took := c.must(func(ctx context.Context) error { return test.call(ctx, c.db, id) })
			require.GreaterOrEqual(t, took, stall)
			require.Less(t, took, stall+time.Second)
			require.Less(t, c.seen.count(ports.VerbCheckTxnStatus), test.maxChecks)
		})
	}
}
