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

// The leader's store is removed from the cluster, and another store takes its address and its leadership. The client
// knows store 2 under its old address, and has never used store 4.
func TestRawCallsFindTheStoreThatReplacesARemovedOne(t *testing.T) {
	t.Parallel()
	key := b("a")
	for name, tt := range map[string]struct {
		call func(context.Context, *app.Raw) error
		want string
	}{
		"get":       {func(ctx context.Context, r *app.Raw) error { return errorOf(r.Get(ctx, key)) }, "a=1"},
		"batch get": {func(ctx context.Context, r *app.Raw) error { return errorOf(r.BatchGet(ctx, keyList("a"))) }, "a=1"},
		"scan":      {func(ctx context.Context, r *app.Raw) error { return loopError(r.Scan(ctx)) }, "a=1"},
		"put":       {func(ctx context.Context, r *app.Raw) error { return r.Put(ctx, key, b("2")) }, "a=2"},
		"range":     {func(ctx context.Context, r *app.Raw) error { return r.DeleteRange(ctx, key, nil) }, ""},
		"swap": {func(ctx context.Context, r *app.Raw) error {
			return errorOf(r.CompareAndSwap(ctx, key, b("1"), b("2")))
		}, "a=2"},
	} {
		for _, heir := range []ports.StoreID{2, 4} {
			c := newClusterWith(t, sim.Config{RawKeys: true, Stores: 4})
			raw, region := c.db.Raw(inFamily("write")...), c.w.Regions()[0].ID
			settle := func() { c.w.Run(c.w.Now().Add(time.Second), nil) }
			for _, leader := range []ports.StoreID{2, 1} {
				require.True(t, c.w.Transfer(region, leader))
				settle()
				c.must(func(ctx context.Context) error { return raw.Put(ctx, key, b("1")) })
			}
			require.True(t, c.w.MovePeer(region, 1, 4))
			c.awaitCondition(time.Minute, func() bool {
				_, left := c.w.Regions()[0].PeerOn(1)
				return !left
			}, "the peer has moved")
			address := c.w.Stores()[0].Address
			c.w.Crash(1)
			c.w.SetStoreRecord(1, sim.StoreRecord{State: ports.StoreTombstone})
			c.w.Crash(heir)
			c.w.Restart(heir, address)
			c.awaitCondition(time.Minute, func() bool {
				r := c.w.Regions()[0]
				p, _ := r.PeerOn(heir)
				return r.Leader == p.ID || c.w.Transfer(region, heir)
			}, "the other store leads")
			settle()

			c.must(func(ctx context.Context) error { return tt.call(ctx, raw) })
			require.Equal(t, heir, c.seen[len(c.seen)-1].Store, name)
			require.Equal(t, tt.want, c.rawScan(raw), name)
		}
	}
}
