package watch

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// interrupt returns a function that ends the registration of the first region, as a write of "room" does.
func interrupt(r *rig) func() {
	r.stall.backoff = 100
	return func() {
		if r.spans.all[0].registered() {
			r.regionError(1, ports.FaultRegionNotFound)
		}
	}
}

func TestRawPrefixStallGivesTheCommand(t *testing.T) {
	r := live(t, Spec{Range: keys("s", "")})
	r.ticks(reportTicks-1, interrupt(r))
	require.False(t, r.StalledByRawPrefix())
	r.ticks(1, interrupt(r))
	require.True(t, r.StalledByRawPrefix())
	require.Contains(t, r.waitingFor(), "tikvx split r s")
	require.Contains(t, NoticeRawPrefix.String(), "tikvx split r s")
}

func TestStallOfAnotherRegionIsNoRawPrefixStall(t *testing.T) {
	r := live(t, Spec{Range: keys("s", "")}, "u")
	r.resolve(1, 20)
	r.ticks(2*reportTicks, interrupt(r))
	require.Contains(t, r.notices(), NoticeRawPrefix)
	require.False(t, r.StalledByRawPrefix())
}

func TestFewEndedRegistrationsAreNoRawPrefixStall(t *testing.T) {
	r := live(t, Spec{Range: keys("s", "")})
	end := interrupt(r)
	r.ticks(reportTicks)
	r.ticks(2, end)
	require.Contains(t, r.notices(), NoticeRawPrefix)
	require.False(t, r.StalledByRawPrefix())
}
