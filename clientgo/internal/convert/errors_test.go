package convert

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/ports"

	tikverr "github.com/tikv/client-go/v2/error"
)

func TestTimeoutMatchesOnlyItsOwnRegionError(t *testing.T) {
	timeout := func(fault ports.FaultKind) error {
		return Error(t.Context(), &tikvx.Error{Code: tikvx.ErrUnavailable, Outcome: tikvx.NotApplied, Fault: fault})
	}
	err := timeout(ports.FaultDataIsNotReady)
	require.ErrorIs(t, err, tikverr.ErrRegionDataNotReady)
	require.ErrorIs(t, err, tikverr.ErrRegionUnavailable)
	require.NotErrorIs(t, err, tikverr.ErrIsWitness)
	require.NotErrorIs(t, timeout(ports.FaultNotLeader), tikverr.ErrRegionDataNotReady)

	unknown := &tikvx.Error{Code: tikvx.ErrUnavailable, Outcome: tikvx.Unknown, Fault: ports.FaultStaleCommand}
	require.NotErrorIs(t, Error(t.Context(), unknown), tikverr.ErrTiKVStaleCommand, "a program would retry")
}
