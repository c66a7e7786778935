package simtest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// The tests of hosts that run are in tests/overlay.

func TestHostIsRejectedWhereItCannotRun(t *testing.T) {
	test := func(w *World, _ *app.Client) { w.Host("shop", func(context.Context) error { select {} }) }
	searched := attempt(t, sim.Config{}, plan{exhaustive: sim.NewExhaustive(sim.Bounds{})}, test)
	require.True(t, searched.rejected)
	require.Contains(t, searched.Failures[0].Text, "a search cannot run World.Host")

	seeded := Try(t, sim.Config{}, 0, test)
	require.Equal(t, !hasOverlay, seeded.rejected)
	if !hasOverlay {
		require.Len(t, seeded.Failures, 1)
		require.Contains(t, seeded.Failures[0].Text, "Run: go run github.com/tikvx/tikvx/cmd/simtest")
	}
}

func TestOnlyTheMainModulePauses(t *testing.T) {
	for function, want := range map[string]bool{
		"example.com/shop%2ev2.serve": true, "example.com/shop.v2/cache.(*Cache).Get": true,
		"example.com/shop%2ev2_test.TestShop.func1": true, "example.com/shop.v22.serve": false, "sync.(*Once).doSlow": false,
	} {
		require.Equal(t, want, isOfModule(function, "example.com/shop.v2"), function)
	}
	require.False(t, isOfModule("github.com/tikvx/tikvx/app.(*Client).Get", "github.com/tikvx/tikvx"))
}
