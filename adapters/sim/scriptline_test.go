package sim

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// Each script line counts its matches and injected faults, even after the world is healed.
func TestScriptLinesCountMatches(t *testing.T) {
	s := scripted(t, "# comment\nbusy  verb=Prewrite nth=2 times=2\n\nlose-reply verb=Commit")
	require.Nil(t, newHarness(t, Config{}).w.ScriptLines())
	for range 5 {
		s.await(s.send(prewriteOf(10, "a", "a")))
	}
	s.w.Heal()
	require.NoError(t, s.w.Script("busy verb=Get nth=7"))
	s.await(s.send(&ports.GetRequest{Key: []byte("b"), TS: 10}))
	require.Equal(t, []ScriptLine{
		{Line: 2, Text: "busy verb=Prewrite nth=2 times=2", Matched: 5, Struck: 2},
		{Line: 4, Text: "lose-reply verb=Commit"},
		{Line: 1, Text: "busy verb=Get nth=7", Matched: 1},
	}, s.w.ScriptLines())
	require.EqualValues(t, 2, s.w.Counts()[FaultBusy])
}

func TestUnmatchableScriptLinesSayWhy(t *testing.T) {
	for text, why := range map[string]string{
		"crash store=4":               "there is no store 4, only 1 to 3",
		"crash store=3":               "",
		"busy verb=Get primary":       "the condition primary does not apply to Get",
		"busy verb=Prewrite primary":  "",
		"busy primary":                "",
		"destroy verb=Get":            "destroy applies only to writes, and Get is not a write",
		"destroy verb=Commit primary": "",
	} {
		require.Equal(t, why, scripted(t, text).w.ScriptLines()[0].Never, text)
	}
}

func TestSitesListTheirFaults(t *testing.T) {
	require.Equal(t, FaultsOf(FaultRequestLost), SiteRequestLost.Faults())
	require.Zero(t, SiteDelay.Faults())
	require.Zero(t, Site(Sites).Faults())
}
