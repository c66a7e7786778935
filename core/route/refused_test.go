package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// A call retries after any number of retryable region errors, and fails on the first permanent one.
func TestPermanentRegionErrorFailsTheCall(t *testing.T) {
	retryable := []ports.RegionFault{
		{Kind: ports.FaultStaleCommand}, {Kind: ports.FaultMaxTimestampNotSynced}, {Kind: ports.FaultDiskFull},
		{Kind: ports.FaultServerIsBusy, Deadline: true}, {Kind: ports.FaultReadIndexNotReady},
		{Kind: ports.FaultProposalInMergingMode}, {Kind: ports.FaultRegionNotInitialized},
		{Kind: ports.FaultOther, Text: "raft: proposal dropped"},
	}
	permanent := []ports.RegionFault{
		{Kind: ports.FaultRaftEntryTooLarge}, {Kind: ports.FaultFlashbackInProgress},
		{Kind: ports.FaultFlashbackNotPrepared},
		{Kind: ports.FaultOther, Text: "invalid max_ts update: 9 is greater than the limit 5"},
	}
	rapid.Check(t, func(c *rapid.T) {
		r, p := startCall(t)
		for range rapid.IntRange(0, 8).Draw(c, "faults before") {
			feedAndSummarize(r, errorReply(rapid.SampledFrom(retryable).Draw(c, "fault")))
			for !p.call.Sending() {
				require.Equal(c, Waiting, p.call.State(), "it has given up: %s", p.status())
				r.Now = r.Now.Add(time.Second)
				feedAndSummarize(r, ports.Event{Kind: ports.EventTimer})
			}
		}
		feedAndSummarize(r, errorReply(rapid.SampledFrom(permanent).Draw(c, "refusal")))
		require.Equal(c, Finished, p.call.State())
		require.Equal(c, sm.FailRejected, p.call.Result().Failure.Code)
	})
}
