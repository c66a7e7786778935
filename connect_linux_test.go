//go:build !race && !386

package tikvx_test

import (
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/serve"
)

// The client works with and without raw system calls. The stacks of the goroutines that read from PD and from the
// stores show which kind it uses. Builds with the race detector never use raw system calls.
func TestRawSyscallsCanBeSwitchedOff(t *testing.T) {
	for name, option := range map[string]tikvx.ClientOption{"on": nil, "off": tikvx.WithoutRawSyscalls()} {
		t.Run(name, func(t *testing.T) {
			openAndUse(t, []string{serveWorld(t, sim.Config{}, serve.Config{}).PD()}, option)
			stacks := make([]byte, 4<<20)
			raw := strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "dial.(*socket).Read(")
			require.Equal(t, option == nil, raw > 0, "%d connections read with raw calls", raw)
		})
	}
}
