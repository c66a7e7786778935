package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestAnotherWorkerTakesOver(t *testing.T) {
	simtest.RunBoth(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		var out strings.Builder
		w.NoErr(run(w.Context(), func(name string) (*tikvx.Client, error) { return w.Client(name), nil }, &out))
		lines := strings.Split(out.String(), "\n")
		require.Len(w, lines, 4)
		first, second := lines[0][:3], lines[2][:3]
		left := slices.DeleteFunc([]string{"ada", "bob", "cat"}, func(name string) bool { return name == first })
		require.Contains(w, left, second)
		require.Equal(w, fmt.Sprintf("%s leads; alive: ada bob cat\n%[1]s crashes\n%s leads; alive: %s\n", first, second,
			strings.Join(left, " ")), out.String())
		report, err := db.Get(w.Context(), []byte(reportKey))
		w.NoErr(err)
		require.Equal(w, "written by "+second, string(report))
	})
}
