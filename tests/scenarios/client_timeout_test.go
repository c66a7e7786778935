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

// All stores are down. A call names the limit that has ended it, unless that is its context's deadline.
func TestTimeoutNamesItsLimit(t *testing.T) {
	t.Parallel()
	const byDefault, byStep = "the default timeout is 40s", "no progress in a region for 1m40s"
	const byBegin = byDefault + "; set WithDefaultTimeout or a deadline for Begin"
	all := keyRange("a", "z")
	for name, test := range map[string]struct {
		want string
		call func(context.Context, *cluster, ports.Timestamp) error
	}{
		"locks": {byDefault, func(ctx context.Context, c *cluster, ts ports.Timestamp) error {
			return loopError(c.db.Admin().Locks(ctx, all, ts))
		}},
		"hold": {byDefault, func(ctx context.Context, c *cluster, ts ports.Timestamp) error {
			c.w.SilencePD(time.Hour)
			return errorOf(c.db.SnapshotAt(ts).Hold(ctx))
		}},
		"flush": {byBegin, func(ctx context.Context, c *cluster, _ ports.Timestamp) error {
			return c.db.Update(ctx, func(ctx context.Context, tx *app.Txn) error {
				return errors.Join(putPairs(tx, "k=v"), tx.Flush(ctx))
			}, app.Pipelined())
		}},
		"resolve locks": {byStep, func(ctx context.Context, c *cluster, ts ports.Timestamp) error {
			return errorOf(c.db.Admin().ResolveLocks(ctx, all, ts))
		}},
		"delete range": {byStep, func(ctx context.Context, c *cluster, _ ports.Timestamp) error {
			return errorOf(c.db.Admin().DeleteRange(ctx, app.AllKeys()))
		}},
		"split": {byStep, func(ctx context.Context, c *cluster, _ ports.Timestamp) error {
			return errorOf(c.db.Admin().SplitRegions(ctx, keyList("m")))
		}},
		"checksum": {byStep, func(ctx context.Context, c *cluster, _ ports.Timestamp) error {
			raw, _ := c.client("raw")
			return errorOf(raw.Raw().Checksum(ctx, all))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClusterWith(t, sim.Config{RawKeys: name == "checksum"})
			ts := c.now()
			for _, store := range c.w.Stores() {
				c.w.Crash(store.ID)
			}
			var unlimited, limited error
			c.do(func(context.Context) {
				unlimited = test.call(context.Background(), c, ts)
				ctx, cancel := embed.Context(c.w, time.Second)
				defer cancel()
				limited = test.call(ctx, c, ts)
			})
			require.ErrorContains(t, unlimited, "deadline passed ("+test.want)
			require.ErrorIs(t, limited, app.ErrUnavailable)
			require.NotContains(t, limited.Error(), test.want)
			if test.want == byStep {
				c.do(func(context.Context) {
					ctx, cancel := embed.Context(c.w, time.Hour)
					defer cancel()
					limited = test.call(ctx, c, ts)
				})
				require.ErrorContains(t, limited, byStep, "the deadline is far away")
			}
		})
	}
}
