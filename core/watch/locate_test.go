package watch

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/ports"
)

func TestLocatorsAndScansAreLimited(t *testing.T) {
	const regions = 4 * maxScans
	r := newRig(t, Spec{}, manyBounds(regions)...)
	r.begin()
	require.Len(t, r.locators, maxLocators)
	require.LessOrEqual(t, len(r.spans.byID), 2*maxScans+maxLocators)
	for i := range ports.RegionID(regions) {
		r.rows(i+1, initialized)
	}
	require.Len(t, r.spans.byID, regions)

	for range 2 { // the second error ends a scan
		r.regionError(1, ports.FaultNotLeader)
		require.Equal(t, 1, r.feedOf(1).scans)
	}
}

func TestRoundAfterAFullBufferProbesFewRegions(t *testing.T) {
	const regions = 3 * maxLocators
	r := live(t, room(1), manyBounds(regions)...)
	var probed []string
	r.reply = func(req ports.Request) ports.Reply {
		probed = append(probed, plain(req.(*ports.RawScanRequest).Range.End))
		return nil
	}
	r.rows(1, committed("b=1", 21), committed("b=2", 31))
	for i := range ports.RegionID(regions) {
		r.resolve(i+1, 50)
	}
	require.Equal(t, "b=1@21 through 30", r.next())
	require.Len(t, r.spans.byID, regions)
	require.LessOrEqual(t, len(probed), maxLocators+2, "only until both stores have feeds")
	require.Subset(t, probed, []string{"k000001", ""}, "the first and the last region")

	probed = nil
	r.regionError(300, ports.FaultNotLeader)
	require.Equal(t, []string{"k000300"}, probed)
}

func TestSlowScansAreNotBlamedOnPD(t *testing.T) {
	r := newRig(t, Spec{}, "f")
	r.begin()
	r.env.SafePoint.Checked = true
	r.rows(2, initialized)
	require.Equal(t, start, r.safePoint.limit())
	r.report.idle = reportTicks
	require.Equal(t, "the scan of region 1 on store 1", r.waitingFor())
}

func TestQueuedRegionWaitsForTheWatchsOwnScans(t *testing.T) {
	var bounds []string
	for i := range 4 * maxScans {
		bounds = append(bounds, fmt.Sprintf("b%04d", i))
	}
	r := newRig(t, Spec{}, bounds...)
	r.begin()
	r.rows(1, initialized)
	r.regionError(1, ports.FaultNotLeader)
	r.ticks(reportTicks, func() {
		r.answerProbes()
		r.rows(2)
		r.rows(3)
	})
	require.Equal(t, "the stores' scans of other regions", r.waiting())
}
