//go:build !race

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

// The client works with raw system calls and without. The stacks of the goroutines that read from PD and from the
// stores show which ones it makes. With the race detector it makes none.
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
