package pd_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/clock"
	"github.com/tikvx/tikvx/adapters/pd"
	"github.com/tikvx/tikvx/ports"
)

// Each TiKV version that lacks a feature is logged once, and the client still works.
func TestOldVersionsAreLoggedOnce(t *testing.T) {
	for _, c := range []struct {
		gcStates      bool
		first, second string
		want          []string
	}{
		{true, "", "", nil},
		{true, "9.0.0-beta.2", "9.0.0", nil},
		{true, "26.3.1", "9.0.0-rc.1", nil},
		{true, "None", "x.y.z", nil},
		{false, "", "", nil}, // PD 8.5 lacks nothing
		{true, "8.5.7", "8.5.7", nil},
		{true, "8.5.5", "", []string{`missing="[shared locks commit timestamps of reads]"`}},
		{true, "8.5.1", "", []string{`missing="[reliable pipelined transactions shared locks`}},
		{true, "9.0.0-beta.1", "v9.0.0-alpha", []string{"version=9.0.0-beta.1", "version=v9.0.0-alpha"}},
		{true, "5.0.0", "", []string{`missing="[compare-and-swap of raw keys reliable outcomes of`}},
		{false, "3.0.1", "8.5.4-20260812-784eac0", []string{
			`version=3.0.1 missing="[transactions time`, "version=8.5.4-20260812-784eac0 missing",
		}},
	} {
		inVirtualTime(t, func(t *testing.T, n *network) {
			p := n.pd(t)
			p.do(func() {
				p.version, p.gcStates, p.stores[0].Version, p.stores[1].Version = "v8.5.7", c.gcStates, c.first, c.second
			})
			var out bytes.Buffer
			debug := &slog.HandlerOptions{Level: slog.LevelDebug}
			clk := clock.New()
			defer clk.Close()
			client, err := pd.Open(t.Context(), pd.Config{
				Endpoints: []string{p.address}, Clock: clk, Logger: slog.New(slog.NewTextHandler(&out, debug)),
			}.WithDial(n.dial))
			require.NoError(t, err)
			r := &fixture{t: t, pd: p, clock: clk, client: client}
			require.Equal(t, ports.EventTimestamp, r.timestamp().Kind)
			client.Close()
			require.Equal(t, len(c.want), strings.Count(out.String(), "too old"), out.String())
			require.Equal(t, len(c.want), strings.Count(out.String(), `level=WARN msg="TiKV`), out.String())
			if c.first == "8.5.7" {
				require.Contains(t, out.String(), `level=DEBUG msg="some features need an unreleased version of TiKV" `+
					`version=8.5.7 missing="[compare-and-delete of raw keys shared primaries and upgrades of shared locks]"`)
			}
			for _, text := range c.want {
				require.Contains(t, out.String(), text)
			}
		})
	}
}

// The result of Lacking depends on the oldest TiKV store. TiFlash stores are ignored.
func TestLackingChecksOldestTiKVStore(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, n *network) {
		p := n.pd(t)
		r := n.open(t, p)
		lacking := func(version string, f ports.Features) string {
			p.do(func() { p.stores[0].Version = version })
			text, err := r.client.Lacking(t.Context(), f)
			require.NoError(t, err)
			return text
		}
		const all = ports.FeatureRawLife | ports.FeatureRawLives | ports.FeatureRawAtomic | ports.FeatureRawCompareAndDelete
		require.Empty(t, lacking("9.0.0", all))
		require.Equal(t, "TiKV 8.5.7 is too old for compare-and-delete of raw keys", lacking("8.5.7", all))
		require.Empty(t, lacking("8.5.7", all&^ports.FeatureRawCompareAndDelete))
		require.Contains(t, lacking("5.2.4", ports.FeatureRawLives), "batches")
		require.Empty(t, lacking("5.2.4", ports.FeatureRawLife|ports.FeatureRawAtomic))
		require.Contains(t, lacking("4.0.16", ports.FeatureRawLife), "time to live")
		require.Contains(t, lacking("4.0.16", ports.FeatureRawAtomic), "atomic")
		for version, has := range map[string]bool{
			"4.0.16": false, "5.0.0": false, "5.0.3": false, "5.0.4": true, "5.0.6": true, "5.1.0": false, "5.1.1": true,
			"5.2.0": true, "8.5.7": true,
		} {
			require.Equal(t, has, lacking(version, ports.FeatureFastCommits) == "", version)
		}
		for version, has := range map[string]bool{
			"8.5.5": false, "8.5.6": true, "8.6.0": false, "9.0.0-beta.1": false, "9.0.0-beta.2": true,
		} {
			require.Equal(t, has, lacking(version, ports.FeatureSharedLocks) == "", version)
		}
		for version, has := range map[string]bool{"6.5.0": false, "7.1.6": false, "7.2.0": true, "8.5.7": true} {
			require.Equal(t, has, lacking(version, ports.FeatureForcedLocks) == "", version)
		}
		for version, has := range map[string]bool{"6.1.7": false, "6.2.0": false, "6.3.0": true, "6.5.0": true} {
			require.Equal(t, has, lacking(version, ports.FeaturePessimisticLocks) == "", version)
		}
		for version, has := range map[string]bool{"5.3.4": false, "5.4.0": true} {
			require.Equal(t, has, lacking(version, ports.FeatureAssertions) == "", version)
		}
		p.do(func() { p.stores[0].Labels = []*metapb.StoreLabel{{Key: "engine", Value: "tiflash_compute"}} })
		require.Empty(t, lacking("4.0.16", all))

		p.silence()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		began := time.Now()
		_, err := r.client.Lacking(ctx, all)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, 10*time.Second, time.Since(began))
		time.AfterFunc(time.Second, r.client.Close)
		_, err = r.client.Lacking(t.Context(), all)
		require.ErrorContains(t, err, "closed")
	})
}
