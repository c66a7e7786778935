package cli

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// A shell script backs a cluster up, restores it and imports a table. Written against b5bf1abb.
func TestCopies(t *testing.T) {
	script := exec.CommandContext(t.Context(), "bash", "testdata/copies.sh")
	script.Env = append(os.Environ(), "TIKVX="+command)
	out, err := script.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
