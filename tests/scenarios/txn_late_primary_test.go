package scenarios_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A transaction's primary reaches its store late, and a rival meets its other lock meanwhile. The transaction is older
// than the shortest TTL, and a pessimistic rival is not told the real one.
func TestRivalDoesNotRollBackATransactionWhosePrimaryIsLate(t *testing.T) {
	const ms = time.Millisecond
	for _, x := range []struct {
		work, late time.Duration
		size       int
	}{{time.Second, 100 * ms, 1}, {5 * time.Second, 100 * ms, 1}, {100 * ms, 4 * time.Second, 1 << 20}} {
		for mode, option := range map[string]app.TxnOption{"optimistic": nil, "pessimistic": app.Pessimistic()} {
			t.Run(fmt.Sprintf("%v of work/%s", x.work, mode), func(t *testing.T) {
				c := newCluster(t, "item", "log")
				long, _ := c.client("long", app.FastCommits())
				rival, _ := c.client("rival", app.FastCommits())
				intercept(c.w, "long", ports.VerbPrewrite, func(e *sim.Exchange) {
					if string(e.Request.(*ports.PrewriteRequest).Mutations[0].Key) == "a" {
						e.Delay(x.late)
					}
				})
				requests := countRequests(c.w, "rival")
				var tx *app.Txn
				c.must(func(ctx context.Context) (err error) {
					tx, err = long.Begin(ctx)
					c.w.Current().Sleep(x.work)
					return errors.Join(err, tx.Put(b("a"), bytes.Repeat(b("v"), x.size)), putPairs(tx, "log=long"))
				})
				var longErr, rivalErr error
				c.await(
					c.start(func(ctx context.Context) { _, longErr = tx.Commit(ctx) }),
					c.start(func(ctx context.Context) {
						c.w.Current().Sleep(30 * ms)
						rivalErr = rival.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
							_, err := tx.Lock(ctx, keyList("item"))
							return errors.Join(err, putPairs(tx, "item=rival", "log=rival"))
						}, option)
					}),
				)
				require.NotZero(t, requests.count(ports.VerbCheckTxnStatus), "the rival has met the lock")
				require.NoError(t, longErr)
				require.NoError(t, rivalErr)
			})
		}
	}
}
