package run

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestOnlyTheLockScanOfASplitNeedsASlot(t *testing.T) {
	c := newSlotChecker(&trial{}, 1)
	hdr := &ports.Header{Region: ports.RegionVersion{ID: 1}}
	require.False(t, c.exempt(hdr, &ports.ScanLockRequest{MaxTS: 1, Limit: 1}))
	require.True(t, c.exempt(hdr, &ports.ScanLockRequest{MaxTS: 1 << 40, Limit: 1}))
}
