package watch

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/ts"
	"github.com/tikvx/tikvx/ports"
)

func TestPaceNamesABufferAfterTwoLosingRounds(t *testing.T) {
	var p pace
	round := func(startup, advanced time.Duration, filled bool) int {
		ceiling := ts.Add(current, advanced*time.Second)
		p.begin(0, current)
		p.observe(1, current)
		p.observe(ports.Instant(startup*time.Second), current+1)
		p.observe(ports.Instant(time.Hour), ceiling)
		p.filled = filled
		return p.end(ceiling, 100)
	}
	require.Zero(t, round(60, 2, true))
	require.Equal(t, 600, round(6, 2, true))
	require.Zero(t, round(6, 2, false), "a missing prewrite has ended the round")
	require.Zero(t, round(6, 2, true))
	require.Zero(t, round(1, 2, true), "the watch catches up, or its caller is slow")
}
