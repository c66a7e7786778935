package limit

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// A request that extends, removes or awaits a lock must not queue behind the requests that the lock blocks.
func TestRequestsThatKeepOrRemoveLocksNeedNoSlot(t *testing.T) {
	for _, verb := range []ports.Verb{
		ports.VerbCommit, ports.VerbBatchRollback, ports.VerbPessimisticLock, ports.VerbPessimisticRollback,
		ports.VerbTxnHeartBeat, ports.VerbCheckTxnStatus, ports.VerbCheckSecondaryLocks, ports.VerbResolveLock,
	} {
		require.False(t, NeedsSlot(verb), verb)
	}
	for _, verb := range []ports.Verb{ports.VerbGet, ports.VerbScan, ports.VerbPrewrite, ports.VerbRawPut} {
		require.True(t, NeedsSlot(verb), verb)
	}
}
