package arch

import (
	"bytes"
	"os/exec"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

// ownMachines matches the symbols of instantiated generic functions of core.
var ownMachines = regexp.MustCompile(`(?m) T github\.com/tikvx/tikvx/core/.*\[.*$`)

// TestImportersCompileNoMachines checks that importing the client instantiates no generic code of core. The compiler
// instantiates every generic type reachable from an imported type, with all its methods. A reachable state machine
// would add seconds to the build of every package that imports the client.
func TestImportersCompileNoMachines(t *testing.T) {
	const user = "github.com/tikvx/tikvx/examples/transfer"
	exports, err := exportData("../..", []string{user})
	require.NoError(t, err)
	symbols, err := exec.Command("go", "tool", "nm", exports[user]).Output()
	require.NoError(t, err)
	require.True(t, bytes.Contains(symbols, []byte(" T main.bank.transfer")), "no symbols of the package itself")
	require.Empty(t, ownMachines.FindAll(symbols, -1))
}
