package scenarios_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The leaders' store is too slow for the reads. The same client's other calls succeed there, which must not bring the
// reads back to it.
func TestPreferLeaderLeavesASlowLeaderBesideOtherCalls(t *testing.T) {
	for name, c := range map[string]struct {
		other   loadCall
		slow    ports.Verb
		latency time.Duration
	}{
		"slow writes":     {loadWriteTwo, ports.VerbNone, 500 * time.Millisecond},
		"short deadlines": {loadWriteTwo, ports.VerbNone, 80 * time.Millisecond},
		"quick writes":    {loadWriteTwo, ports.VerbGet, 500 * time.Millisecond},
		"patient reads":   {loadGet, ports.VerbNone, 500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLoadedStore(t, sim.Config{Stores: 3})
			for _, r := range s.w.Regions() {
				s.w.Transfer(r.ID, 1)
			}
			s.w.Intercept(c.slow, func(x *sim.Exchange) {
				if x.To.Store == 1 && s.w.Now() > atSecond(2) {
					x.Delay(c.latency)
				}
			})
			clients := s.clients("c", 1, app.FastCommits())
			reads := s.load(clients, loadGetWith(app.ReplicaRead(app.PreferLeader))).offer(25, 0, 30)
			reads.timeout = c.latency * 3 / 5
			s.load(clients, c.other).offer(20, 0, 30).timeout = 10 * time.Second
			s.finish()
			require.Less(t, reads.failures(10), 25*20/10)
		})
	}
}
