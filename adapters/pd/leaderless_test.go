package pd_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

// A scan keeps a region without a leader, also on a PD that only has ScanRegions.
func TestScansKeepRegionsWithoutALeader(t *testing.T) {
	for _, batchScans := range []bool{true, false} {
		r := newFixture(t)
		r.pd.do(func() {
			r.pd.batchScans = batchScans
			r.pd.regions[1].Leader = 0
		})
		ev := r.query(ports.Query{Kind: ports.QueryRegions, Limit: 3}, time.Minute)
		require.Len(t, ev.Regions, 3)
		require.Zero(t, ev.Regions[1].Leader)
		require.Equal(t, testRegions()[1].Peers, ev.Regions[1].Peers)
	}
}
