package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func TestSilentMarkDoublesUntilPeerServes(t *testing.T) {
	d, now := sm.Doubt{}, ports.Instant(time.Hour)
	for _, want := range []time.Duration{10, 20, 40, 80, 160, 160} {
		require.True(t, markSilent(&d, 1, now))
		require.False(t, markSilent(&d, 1, now.Add(time.Second)), "it is marked")
		require.Equal(t, want*time.Second, d.SilentUntil.Sub(now))
		now = d.SilentUntil
	}
	unmarkSilent(&d, 1)
	require.Equal(t, sm.Doubt{}, d)
}
