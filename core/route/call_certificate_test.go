package route

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/support/coretest"
	"github.com/tikvx/tikvx/tests/support/smtest"
)

// A store with a valid certificate names the leader on store 1, or cannot be reached for another reason.
func TestCallFailsOnlyIfAllCertificatesAreBad(t *testing.T) {
	unsent := func(bad bool) ports.Event {
		return ports.Event{Kind: ports.EventUnsent, Cause: ports.Cause{Kind: ports.CauseConnection, BadCertificate: bad}}
	}
	hint := coretest.RegionError(ports.RegionFault{Kind: ports.FaultNotLeader, Leader: ports.Peer{ID: 21, Store: 1}})
	for _, valid := range []ports.Event{hint, unsent(false)} {
		for _, bad := range [][]ports.StoreID{{1, 2, 3}, {1, 2}, {1}, {}} {
			for _, liveness := range []sm.Liveness{sm.Reachable, sm.Unreachable} {
				r, p := startRead(1, ports.Replicas{}, func(_ *sm.Region, stores smtest.Stores) {
					for _, id := range bad {
						stores[id-1].Liveness = liveness
					}
				})
				for step := 0; step < 200 && !p.call.Done(); step++ {
					switch {
					case !p.call.Sending():
						r.Now = r.Now.Add(time.Second)
						feedAndSummarize(r, ports.Event{Kind: ports.EventTimer})
					case slices.Contains(bad, p.call.endpoint.Store):
						feedAndSummarize(r, unsent(true))
					default:
						feedAndSummarize(r, valid)
					}
				}
				require.Equal(t, len(bad) == 3, p.call.Done(), bad)
				if p.call.Done() {
					require.Equal(t, "= failed: rejected after 6 attempts", p.status())
				}
			}
		}
	}
}
