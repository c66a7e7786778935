package backup

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestBacklogsThatDoNotShrinkNameABuffer(t *testing.T) {
	var d divisions
	at := func(second time.Duration) ports.Timestamp { return shift(1<<50, second*time.Second) }
	add := func(start, through time.Duration) int { return d.add(at(start), at(start+10), at(through), 1000) }
	require.Zero(t, add(0, 600))
	require.Zero(t, add(600, 660), "the backup gains")
	require.Equal(t, 6000, add(660, 720))
	require.Zero(t, add(900, 1000), "the backup had caught up")
}
