package app

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRawScanAndDeleteRangeKeepTheirBounds(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster, db *Client) {
		raw := db.Raw()
		for i := range 10 {
			require.NoError(t, raw.Put(t.Context(), b("d%d", i), b("%d", i)))
		}
		require.NoError(t, raw.Put(t.Context(), b("e"), nil))
		for _, tt := range []struct {
			want string
			opts []ScanOption
		}{
			{"d0=0 d1=1 d2=2 d3=3 d4=4 d5=5 d6=6 d7=7 d8=8 d9=9 e=", nil},
			{"d8=8 d9=9", []ScanOption{Range(b("d8"), b("e"))}},
			{"e d9 d8 d7", []ScanOption{Reverse(), KeysOnly(), Limit(4)}},
			{"d3=3 d2=2", []ScanOption{Reverse(), Range(b("d2"), b("d4"))}},
			{"misuse (range)", []ScanOption{Range(b("d2"), b("d1"))}},
			{"misuse (limit)", []ScanOption{Limit(0)}},
		} {
			require.Equal(t, tt.want, formatScan(raw.Scan(t.Context(), tt.opts...)))
		}
		require.NoError(t, raw.DeleteRange(t.Context(), b("d2"), b("d9")))
		require.Equal(t, "d0 d1 d9 e", formatScan(raw.Scan(t.Context(), KeysOnly())))

		sent := c.count()
		require.NoError(t, raw.DeleteRange(t.Context(), b("d"), b("d")))
		require.ErrorIs(t, raw.DeleteRange(t.Context(), b("e"), b("d")), ErrMisuse)
		require.Equal(t, sent, c.count())
		require.NoError(t, raw.DeleteRange(t.Context(), b("d9"), nil))
		require.Equal(t, "d0 d1", formatScan(raw.Scan(t.Context(), KeysOnly())))
	}, smallPages())
}
