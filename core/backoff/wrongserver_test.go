package backoff

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestWrongServerAllowsAMinuteForEachSeries(t *testing.T) {
	var w WrongServer
	allow := func(second time.Duration) bool {
		return w.Allow(ports.Instant(second*time.Second), ports.CauseOtherCluster)
	}
	require.False(t, w.Allow(0, ports.CauseRejected))
	for _, second := range []time.Duration{0, 20, 40, 59} {
		require.True(t, allow(second))
	}
	require.False(t, allow(60))
	require.True(t, allow(90), "a new series")
}
