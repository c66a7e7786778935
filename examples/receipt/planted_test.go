package receipt

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// The exhaustive search finds the planted bug, and writes a transcript that names the lost request.
// The search runs in a subprocess, because it fails its test.
func TestPlantedMistakeIsFound(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	search := exec.CommandContext(t.Context(), self, "-test.run=^TestDepositedOnce$", "-planted")
	search.Dir = t.TempDir()
	search.Args = append(search.Args, "-sim.html=run.html")
	out, err := search.CombinedOutput()
	require.Error(t, err, "%s", out)
	require.Contains(t, string(out), "coins after one deposit")

	transcript, err := os.ReadFile(filepath.Join(search.Dir, "testdata", "sim", "TestDepositedOnce.log"))
	require.NoError(t, err)
	require.Contains(t, string(transcript), `!! request-lost: ada's Commit "receipt"`)
	require.Contains(t, string(transcript), `writes "receipt"="done"; committed, reported as unknown`)
}
