package embed_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// A plug-in writes one key, and the write of its next key meets a region error: TiKV answers the whole request with
// that region error (src/coprocessor_v2/endpoint.rs: handle_request_impl, extract_region_error). The plug-in must not
// run again.
func TestPluginsRegionErrorIsNoProof(t *testing.T) {
	for _, kind := range []ports.FaultKind{
		ports.FaultNotLeader, ports.FaultServerIsBusy, ports.FaultEpochNotMatch, ports.FaultDiskFull,
		ports.FaultRaftEntryTooLarge, ports.FaultProposalInMergingMode,
	} {
		alone(t, sim.Config{RawKeys: true, Chooser: sim.Boring{}},
			func(ctx context.Context, _ *app.Client, _ *sim.Task, w *sim.World) {
				runs := 0
				w.InstallPlugin("writes", func([]ports.Pair, []byte) ([]byte, error) { runs++; return nil, nil })
				requests := 0
				w.Intercept(ports.VerbRawCoprocessor, func(x *sim.Exchange) {
					if requests++; requests == 1 {
						x.OnReply(func(ports.Reply) { x.AnswerRegionError(ports.RegionFault{Kind: kind}) })
					}
				})
				db, _, err := embed.Tasks(w, "user", 1)
				require.NoError(t, err)
				var failure error
				for _, err := range db.Raw().Coprocessor(ctx, "writes", "*", app.KeyRange{}, nil) {
					failure = err
				}
				if runs != 1 || app.OutcomeOf(failure) != app.Unknown {
					t.Errorf("fault %d: the plug-in has run %d times, and the call is %v: %v",
						kind, runs, app.OutcomeOf(failure), failure)
				}
				require.NoError(t, db.Close(ctx))
			})
	}
}
