package run

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// The seeds have no faults, so every step must succeed: 47 with attempt timeouts, and 119 with store limits.
func TestSeedsWithLimitsPass(t *testing.T) {
	t.Parallel()
	require.Empty(t, Seed(47, nil).Wrong)
	report := Seed(119, nil)
	require.Empty(t, report.Wrong)
	require.Positive(t, report.Triples[Triple{"route.Call", "queued", ports.EventTell}])
}

func TestOnlyTheLockScanOfASplitNeedsASlot(t *testing.T) {
	hdr := &ports.Header{Region: ports.RegionVersion{ID: 1}}
	require.False(t, exempt(hdr, &ports.ScanLockRequest{MaxTS: 1, Limit: 1}))
	require.True(t, exempt(hdr, &ports.ScanLockRequest{MaxTS: 1 << 40, Limit: 1}))
}
