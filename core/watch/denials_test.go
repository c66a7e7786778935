package watch

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// Regions 1 and 3 share a feed. Region 1 is denied at each registration, and region 3 makes progress.
func TestFeedThatKeepsDenyingASpanIsReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		spec      Spec
		bounds    []string
		scansEnd  bool
		wantFeeds int
	}{
		"wrong store":                 {Spec{}, []string{"d", "f"}, false, 5},
		"keys with r":                 {Spec{Range: keys("s", "")}, []string{"u", "w"}, false, 2},
		"keys with r after each scan": {Spec{Range: keys("s", "")}, []string{"u", "w"}, true, 0},
	} {
		r := live(t, c.spec, c.bounds...)
		feeds, stream := 0, r.streams[1]
		r.ticks(7*denialTicks, func() {
			r.stall.backoff = 100
			if r.streams[1] != stream {
				stream = r.streams[1]
				feeds++
			}
			for _, region := range []ports.RegionID{2, 3} {
				r.rows(region, initialized)
				r.resolve(region, r.pdTime())
			}
			if c.scansEnd {
				r.rows(1, initialized)
			}
			r.regionError(1, ports.FaultRegionNotFound)
		})
		require.Equal(t, c.wantFeeds, feeds, name)
		require.False(t, r.Done(), name)
	}
}
