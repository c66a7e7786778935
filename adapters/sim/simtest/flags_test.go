package simtest

import (
	"cmp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheNumberOfSeeds(t *testing.T) {
	usual := defaultSeeds
	if testing.Short() {
		usual = shortSeeds
	}
	for _, c := range []struct {
		flag              int
		environment, seed string
		want              int
	}{
		{0, "", "", usual}, {0, "0", "", usual}, {0, "3", "", 3}, {7, "3", "", 7}, {7, "3", "0x2a", 1},
	} {
		s := settings{seeds: c.flag}
		require.NoError(t, s.complete(c.seed, c.environment))
		require.Equal(t, c.want, s.seeds, "%+v", c)
		require.Equal(t, c.seed != "", s.only)
	}
}

func TestInvalidFlagsAreRejected(t *testing.T) {
	for want, c := range map[string]struct {
		settings
		seed, environment string
	}{
		"-sim.seeds=-3: the number of seeds is negative":                               {settings: settings{seeds: -3}},
		"-sim.shrink=-1: the number of runs is negative":                               {settings: settings{shrink: -1}},
		"TIKVX_SIM_SEEDS=-3 is not a valid number of seeds":                            {environment: "-3"},
		"TIKVX_SIM_SEEDS=many is not a valid number of seeds":                          {environment: "many"},
		"-sim.seed=-1 is not a seed: give a non-negative number, such as 7 or 0x2a":    {seed: "-1"},
		"-sim.seed=first is not a seed: give a non-negative number, such as 7 or 0x2a": {seed: "first"},
	} {
		require.EqualError(t, c.complete(c.seed, c.environment), want)
	}
}

// The environment variable is read when a test starts.
func TestTheEnvironmentSetsTheSeeds(t *testing.T) {
	t.Setenv(seedsVariable, "3")
	want := cmp.Or(*flagSeeds, 3)
	if *flagSeed != "" {
		want = 1
	}
	require.Equal(t, want, flags(t).seeds)
}
