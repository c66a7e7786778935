package election

import (
	"context"
	"flag"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

var (
	planted     = flag.Bool("planted", false, "omit the write of the guard key, which allows write skew")
	serial      = flag.Bool("serializable", false, "campaign in serializable transactions")
	reorderings = flag.Int("reorderings", 1, "number of reorderings in one run")
)

func TestOneLeader(t *testing.T) {
	lossy := sim.Config{Faults: sim.FaultsOf(sim.FaultRequestLost, sim.FaultReplyLost)}
	bounds := sim.Bounds{
		Reorderings: *reorderings,
		Sites:       []sim.Site{sim.SiteRequestLost, sim.SiteReplyLost}, Depth: 100, Most: 1,
	}
	for _, apart := range []time.Duration{0, 20 * time.Millisecond, 200 * time.Millisecond} {
		t.Run(apart.String(), func(t *testing.T) { simtest.Exhaust(t, lossy, bounds, twoCandidates(apart)) })
	}
}

// twoCandidates starts bob later than ada. It needs no assertion: two leaders have no serial order.
func twoCandidates(apart time.Duration) simtest.Test {
	return func(w *simtest.World, db *tikvx.Client) {
		w.RequireSerializable()
		election := New(db)
		election.unguarded = *planted
		if *serial {
			election.options = []tikvx.TxnOption{tikvx.Serializable()}
		}
		for i, name := range []string{"ada", "bob"} {
			w.Go(name, func(ctx context.Context) error {
				time.Sleep(time.Duration(i) * apart)
				for leader := ""; leader == "" && ctx.Err() == nil; {
					call, cancel := context.WithTimeout(ctx, time.Second)
					leader, _ = election.Campaign(call, name)
					cancel()
				}
				return nil
			})
		}
		w.Wait()
	}
}
