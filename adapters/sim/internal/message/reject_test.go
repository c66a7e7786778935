package message

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// A store can time out any command of a region, so Abort must know every reply that has a place for an error text.
func TestClientSeesTheAbortOfEveryCommand(t *testing.T) {
	for v := ports.VerbNone + 1; int(v) < ports.Verbs; v++ {
		// A plan that times out gets ServerIsBusy.
		if v.StoreLevel() || v.Opaque() || v == ports.VerbSplitRegion || v == ports.VerbCoprocessor {
			continue
		}
		b := &Reply{Reply: ports.NewReply(v)}
		require.True(t, b.Abort("Error(DeadlineExceeded)", "Deadline is exceeded"), v.Command().Name)
		// The client treats the error text of a RawCoprocessor reply as an error of the plug-in itself.
		require.Equal(t, v != ports.VerbRawCoprocessor, ports.FaultOf(b.Reply) != nil, v.Command().Name)
	}
}

// A store checks the API version and the key mode of every raw command, and of every snapshot read except plans.
func TestSnapshotReadsAndRawCommandsCanBeRejected(t *testing.T) {
	for v := ports.VerbNone + 1; int(v) < ports.Verbs; v++ {
		if v.ReadsSnapshot() && v != ports.VerbCoprocessor || v.Raw() {
			b := &Reply{Reply: ports.NewReply(v)}
			require.True(t, b.Refuse("abort", "text"), v.Command().Name)
		}
	}
}
