package clientgo_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"

	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/testutils"
)

func TestEnvironmentSwitchesOverloadControl(t *testing.T) {
	for value, controlled := range map[string]bool{"": true, "on": true, "off": false, "False": false} {
		t.Setenv("TIKVX_OVERLOAD_CONTROL", value)
		cfg := sim.Config{Stores: 1, RawKeys: true, Splits: [][]byte{[]byte("1")}, Reads: sim.Capacity{PerSecond: 50}}
		r := simtest.Try(t, cfg, 1, func(w *simtest.World, _ *tikvx.Client) {
			testutils.Simulate(w)
			c, err := rawkv.NewClient(w.Context(), nil, config.Security{})
			w.NoErr(err)
			for i := range 900 { // five times the capacity, which is more than merged reads absorb
				time.Sleep(4 * time.Millisecond)
				w.Go("reader", func(ctx context.Context) error {
					ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
					defer cancel()
					_, _ = c.Get(ctx, fmt.Append(nil, i%2, i)) // only the load matters
					return nil
				})
			}
			require.Equal(w, controlled, rawkv.Unwrap(c).Health().Stores[0].Reads.Window > 0)
			w.Wait()
		})
		require.Empty(t, r.Failures, "%q", value)
	}
}

func TestMisspelledOverloadSwitchFailsTheStart(t *testing.T) {
	t.Setenv("TIKVX_OVERLOAD_CONTROL", "of")
	_, err := rawkv.NewClient(t.Context(), nil, config.Security{})
	require.ErrorContains(t, err, `TIKVX_OVERLOAD_CONTROL is "of"; set it to on or off`)
}
