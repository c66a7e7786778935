package saga

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// counterexample returns the transcript of a test that a flag makes fail. It runs the test in a subprocess.
func counterexample(t *testing.T, test, flag string) string {
	self, err := os.Executable()
	require.NoError(t, err)
	search := exec.CommandContext(t.Context(), self, "-test.run=^"+test+"$", flag, "-sim.html=run.html")
	search.Dir = t.TempDir()
	out, err := search.CombinedOutput()
	require.Error(t, err, "%s", out)
	transcript, err := os.ReadFile(filepath.Join(search.Dir, "testdata", "sim", test+".log"))
	require.NoError(t, err, "%s", out)
	return string(transcript)
}

func TestPlantedBugIsFoundAsTheManualShows(t *testing.T) {
	page, err := os.ReadFile("../../docs/modelchecking.md")
	require.NoError(t, err)
	require.Contains(t, string(page), "```\n"+counterexample(t, "TestNoMoneyIsLost", "-planted")+"```")
}

func TestVariantIsRefuted(t *testing.T) {
	require.Contains(t, counterexample(t, "TestAuditorSeesWholeSteps", "-variant"), "half of the debit")
}
