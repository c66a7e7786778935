package simtest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

func TestTranscriptOfTheCommandAsksForIt(t *testing.T) {
	tr, err := ParseTranscript("seed 0x1\nruntime seeded\n")
	require.NoError(t, err)
	require.Contains(t, tr.String(), overlayCommand)
	file, runs := t.TempDir()+"/x.log", 0
	require.NoError(t, tr.Write(file))
	test := func(*World, *app.Client) { runs++ }

	given := &fakeReporter{}
	newTestSession(t, given, sim.Config{}, settings{replay: file}, "none", test).run()
	require.Contains(t, given.String(), overlayCommand)
	require.Zero(t, runs)

	stored := &fakeReporter{}
	newTestSession(t, stored, sim.Config{}, settings{seeds: 2}, file, test).run()
	require.Empty(t, stored.String())
	require.Contains(t, stored.logged.String(), "was not replayed")
	require.Equal(t, 2, runs)
}
