package simtest

import (
	"cmp"
	"flag"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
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
		"-sim.workers=-2: the number of workers is negative":                           {settings: settings{workers: -2}},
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

func TestTheFirstSeed(t *testing.T) {
	for _, c := range []struct {
		first, environment, seed string
		want                     []uint64
	}{
		{"", "", "", []uint64{7, 8}},
		{"1000", "", "", []uint64{1000, 1001}},
		{"", "0x10", "", []uint64{16, 17}},
		{"0", "16", "", []uint64{0, 1}},
		{"1000", "16", "3", []uint64{3}},
	} {
		s := settings{seeds: 2}
		require.NoError(t, s.complete(c.seed, ""))
		require.NoError(t, s.chooseFirst(c.first, c.environment))
		var ran []uint64
		newTestSession(t, t, sim.Config{Seed: 7}, s, "", func(w *World, _ *app.Client) { ran = append(ran, w.Seed()) }).run()
		require.Equal(t, c.want, ran, "%+v", c)
	}
	require.ErrorContains(t, new(settings).chooseFirst("-1", ""), "-sim.first=-1 is not a seed")
	require.ErrorContains(t, new(settings).chooseFirst("", "today"), "TIKVX_SIM_FIRST=today is not a seed")
}

func TestCheckBeginsAtTheFirstSeed(t *testing.T) {
	set := func(name, value string) {
		before := flag.Lookup(name).Value.String()
		t.Cleanup(func() { require.NoError(t, flag.Set(name, before)) })
		require.NoError(t, flag.Set(name, value))
	}
	set("sim.seed", "")
	set("sim.seeds", "2")
	t.Setenv(firstVariable, "500")
	for first, want := range map[string][]uint64{"": {500, 501, 500, 501}, "1000": {1000, 1001, 1000, 1001}} {
		set("sim.first", first)
		var ran []uint64
		Check(t, sim.Config{}, func(w *World, db *app.Client) {
			ran = append(ran, w.Seed())
			inSeed2(nil)(w, db)
		})
		require.Equal(t, want, ran)
	}
}
