package route

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm/smtest"
	"github.com/tikvx/tikvx/ports"
)

// A get that is rejected because of another get's busy threshold in the same batch is retried after a short backoff.
func TestRejectionForAnotherReadsThresholdIsRetried(t *testing.T) {
	p := &parent{spec: readSpec()}
	r := smtest.NewRunner(p)
	rawEnv(r)
	r.Env.Regions, r.Env.Stores = smtest.Regions{smtest.Entry("2:1.1 [a,z) 21@1* 22@2 23@3")}, labelledStores(3)
	r.Feed(ports.Event{Kind: ports.EventStart})
	sent, _ := r.Sent(r.Pending())
	ev := errorReply(ports.RegionFault{
		Kind: ports.FaultServerIsBusy, Wait: time.Second, Text: "estimated wait time exceeds threshold",
	})
	ev.Tok = sent.Tok
	r.Feed(ev)
	pause, _ := r.Sent(r.Pending())
	require.Less(t, pause.At.Sub(r.Now), 10*time.Millisecond)
	r.Feed(ports.Event{Kind: ports.EventTimer, Tok: pause.Tok})
	require.Equal(t, "route.Call sending, region 2:1.1, attempt 2 at store 1", p.String())
}
