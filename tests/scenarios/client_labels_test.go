package scenarios_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// TiKV closes the stream, which all calls share, if a string field of a request is not UTF-8.
func TestLabelsThatAreNotUTF8AreRejected(t *testing.T) {
	t.Parallel()
	const label = "caf\xe9"
	c, raw := newCluster(t), newRawCluster(t)
	c.do(func(ctx context.Context) {
		for _, o := range []app.ReadOption{app.RequestSource(label), app.ResourceGroup(label)} {
			require.ErrorIs(t, errorOf(c.db.Get(ctx, b("a"), o)), app.ErrMisuse)
			require.ErrorIs(t, errorOf(c.db.SnapshotAt(1).With(o).Get(ctx, b("a"))), app.ErrMisuse)
			require.ErrorIs(t, errorOf(c.db.Begin(ctx, o)), app.ErrMisuse)
		}
		require.ErrorIs(t, errorOf(c.db.Admin().DeleteRange(ctx, app.AllKeys(), app.ResourceGroup(label))), app.ErrMisuse)
	})
	raw.do(func(ctx context.Context) {
		require.ErrorIs(t, raw.db.Raw(app.ResourceGroup(label)).Delete(ctx, b("a")), app.ErrMisuse)
		for _, args := range [][2]string{{label, "*"}, {"count", label}} {
			var last error
			for _, last = range raw.db.Raw().Coprocessor(ctx, args[0], args[1], app.KeyRange{}, nil) {
				continue
			}
			require.ErrorIs(t, last, app.ErrMisuse)
		}
	})
	_, _, err := embed.Tasks(c.w, "grouped", 1, app.WithResourceGroup(label))
	require.ErrorIs(t, err, app.ErrMisuse)
}
