package scenarios_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A start can be greater than any fixed stand-in for an unbounded end.
func TestUnboundedRangeFromLongKeyIsNotReversed(t *testing.T) {
	t.Parallel()
	runTask(t, sim.Config{Splits: keyList("m")}, func(ctx context.Context, db *app.Client, _ *sim.Task, w *sim.World) {
		var sent []app.KeyRange
		w.Intercept(ports.VerbUnsafeDestroyRange, func(x *sim.Exchange) {
			sent = append(sent, x.Request.(*ports.UnsafeDestroyRangeRequest).Range)
		})
		require.NoError(t, put(ctx, db, "\xff\xff", "v"))
		gc, err := db.Admin().GC(ctx, time.Minute)
		require.NoError(t, err)
		for _, length := range []int{7280, 7281, 9000} {
			r := keyRange(strings.Repeat("\xff", length), "")
			require.NoError(t, db.Admin().DestroyRange(ctx, r, app.UnusedSince(gc.SafePoint)))
			_, err := db.Admin().DeleteRange(ctx, r)
			require.NoError(t, err)
		}
		require.Len(t, sent, 3*len(w.Stores()))
		require.False(t, slices.ContainsFunc(sent, app.KeyRange.Empty))
		require.Len(t, w.Versions(b("\xff\xff")), 1)
	})
}

// A client's own limit on the length of keys does not shorten the stand-ins.
func TestAdminDeleteRangeCoversLongerKeysOfOtherClients(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	require.True(t, c.w.Split(b("n")))
	c.put("m"+strings.Repeat("\xff", 40)+"=v", strings.Repeat("\xff", 40)+"=v")
	db, _ := c.client("limited", app.WithLimits(app.Limits{Key: 8}))
	c.must(func(ctx context.Context) error {
		_, err := db.Admin().DeleteRange(ctx, app.AllKeys())
		return err
	})
	require.Empty(t, c.scan())
}

// Splits at raw keys leave boundaries that are not encoded keys.
func TestAdminDeleteRangeCrossesRawBoundaries(t *testing.T) {
	t.Parallel()
	const stranded = "pqrstuv" // no end key lies between this key and the last boundary
	c := newCluster(t)
	for _, boundary := range []string{"c", "d\x00", "d\x00\x00", stranded + "\x00\xff"} {
		require.True(t, c.w.Split(b(boundary)))
	}
	deleteRange := func(r app.KeyRange) (report app.RangeReport, err error) {
		c.do(func(ctx context.Context) { report, err = c.db.Admin().DeleteRange(ctx, r) })
		return report, err
	}
	c.put("a=v", "b\xff=v", "c=v", "d=v", "p=v", stranded+"\x00=v", "z=v")
	report, err := deleteRange(keyRange("b", "z"))
	require.NoError(t, err)
	require.Nil(t, report.Rest)
	require.Equal(t, "a z", c.scan(app.KeysOnly()))

	c.put(stranded + "=v")
	for _, r := range []app.KeyRange{app.AllKeys(), app.SingleKey(b(stranded))} {
		report, err = deleteRange(r)
		require.ErrorIs(t, err, app.ErrRejected)
		require.Equal(t, []app.KeyRange{app.SingleKey(b(stranded))}, report.Rest)
		require.Equal(t, stranded, c.scan(app.KeysOnly()))
	}
}
