package client_test

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/app"
)

// A client's own limit on the length of keys does not shorten the stand-ins.
func TestAdminDeleteRangeCoversLongerKeysOfOtherClients(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	require.True(t, c.w.Split(b("n")))
	c.put("m"+strings.Repeat("\xff", 40)+"=v", strings.Repeat("\xff", 40)+"=v")
	db, _ := c.client("limited", app.WithLimits(app.Limits{Key: 8}))
	c.must(func(ctx context.Context) error {
		_, err := db.Admin().DeleteRange(ctx, app.KeyRange{})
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
	for _, r := range []app.KeyRange{{}, app.SingleKey(b(stranded))} {
		report, err = deleteRange(r)
		require.ErrorIs(t, err, app.ErrRejected)
		require.Equal(t, []app.KeyRange{app.SingleKey(b(stranded))}, report.Rest)
		require.Equal(t, stranded, c.scan(app.KeysOnly()))
	}
}
