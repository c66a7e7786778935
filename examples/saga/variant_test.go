package saga

import (
	"context"
	"flag"
	"testing"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
	"github.com/tikvx/tikvx/ports"
)

var variant = flag.Bool("variant", false, "commit each transaction just after its start timestamp")

// commitAtStart changes the commit protocol so that it needs no second timestamp.
func commitAtStart(s *sim.World) {
	s.Intercept(ports.VerbCommit, func(x *sim.Exchange) {
		r := x.Request.(*ports.CommitRequest)
		r.CommitTS = r.StartTS + 1
	})
}

func TestAuditorSeesWholeSteps(t *testing.T) {
	simtest.Exhaust(t, sim.Config{}, sim.Bounds{AllOrders: true}, func(w *simtest.World, db *tikvx.Client) {
		if *variant {
			w.Do(commitAtStart)
		}
		w.Process("teller", Transfer{ID: "1", From: "ada", To: "bob", Amount: 5}.Run)
		w.NoErr(db.View(w.Context(), func(ctx context.Context, s *tikvx.Snapshot) error {
			paid, err := s.Exists(ctx, []byte("ada"))
			w.NoErr(err)
			recorded, err := s.Exists(ctx, []byte("out/1"))
			if paid != recorded {
				w.Errorf("a snapshot has half of the debit")
			}
			return err
		}))
	})
}
