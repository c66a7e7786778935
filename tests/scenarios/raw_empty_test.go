package scenarios_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
)

func TestEveryRawReadDistinguishesAnEmptyValueFromAnAbsentKey(t *testing.T) {
	t.Parallel()
	c := newRawCluster(t)
	raw, key := c.db.Raw(app.Atomic()), b("k")
	requireReads := func(want string) {
		t.Helper()
		c.must(func(ctx context.Context) error {
			found, err := raw.BatchGet(ctx, keyList("k", "absent"))
			require.Equal(t, want, formatPairs(found))
			return err
		})
		require.Equal(t, want, c.rawScan(raw))
		require.Equal(t, want, c.rawScan(raw, app.Reverse()))
	}
	for _, write := range []func(context.Context) error{
		func(ctx context.Context) error { return raw.Put(ctx, key, nil) },
		func(ctx context.Context) error { return raw.BatchPut(ctx, []app.KV{{Key: key}}) },
		func(ctx context.Context) error { return errorOf(raw.PutIfAbsent(ctx, key, nil)) },
	} {
		c.must(write)
		requireReads("k=")
		c.must(func(ctx context.Context) error {
			value, err := raw.Get(ctx, key)
			require.Equal(t, []byte{}, value)
			return err
		})
		c.must(func(ctx context.Context) error { return raw.Delete(ctx, key) })
		requireReads("")
	}
}
