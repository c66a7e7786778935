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

func TestDiskIsComparedWithOrdinaryRounds(t *testing.T) {
	const s, buffer = time.Second, 100
	for name, test := range map[string]struct {
		pace pace
		want bool
	}{
		"a slow disk":            {pace{lastStartup: 3 * s, diskTime: 3 * s, spilled: 50}, true},
		"a fast disk":            {pace{lastStartup: 3 * s, diskTime: 3 * s, spilled: 300}, false},
		"too soon to tell":       {pace{diskTime: s, spilled: 10}, false},
		"early pauses":           {pace{lastStartup: 9 * s, diskTime: 4 * s, spilled: 1}, false},
		"most is stored":         {pace{lastStartup: 3 * s, diskTime: 75 * s, spilled: 1500}, false},
		"rounds gain little":     {pace{lastStartup: 18 * s, diskTime: 15 * s, spilled: 100}, false},
		"the disk loses ground":  {pace{lastStartup: 18 * s, diskTime: 25 * s, spilled: 100}, true},
		"rounds lose still more": {pace{lastStartup: 90 * s, diskTime: 25 * s, spilled: 100}, false},
	} {
		test.pace.lastAdvance, test.pace.lag = 20*s, 400*s
		require.Equal(t, test.want, test.pace.isDiskSlower(buffer), name)
	}
}
