package cli

import (
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
)

// A shell script backs a cluster up, restores it and imports a table. Written against b5bf1abb.
func TestCopies(t *testing.T) { runScript(t, "testdata/copies.sh") }

// A shell script imports tables and watches their changes. Written against 71fc77bb.
func TestFeed(t *testing.T) { runScript(t, "testdata/feed.sh") }

// A shell script restores a continuous backup, and lists leases. Written against b7ad5137.
func TestDrill(t *testing.T) { runScript(t, "testdata/drill.sh") }

// A shell script finds the commit that damaged tuple keys, and restores the moment before it. Written against eccb49a5.
func TestRescue(t *testing.T) { runScript(t, "testdata/rescue.sh") }

// A shell script imports tuple keys, backs them up, drops them and restores them. Written against aefdebcb.
func TestTidied(t *testing.T) { runScript(t, "testdata/tidied.sh") }

// runScript runs a script that starts its own clusters.
func runScript(t *testing.T, path string) {
	t.Parallel()
	script := exec.CommandContext(t.Context(), "bash", path)
	script.Env = append(os.Environ(), "TIKVX="+command)
	out, err := script.CombinedOutput()
	require.NoError(t, err, "%s", out)
}
