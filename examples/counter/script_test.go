package main

import (
	"context"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestLostCommitReply(t *testing.T) {
	simtest.Run(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		w.Script("lose-reply verb=Commit primary times=100")
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		if _, err := visit(ctx, db, "home"); tikvx.OutcomeOf(err) != tikvx.Unknown {
			w.Errorf("the outcome should be unknown: %v", err)
		}

		w.Do(func(cluster *sim.World) { cluster.Heal() }) // end the faults
		n, err := visit(w.Context(), db, "home")
		w.NoErr(err)
		if n != 2 {
			w.Errorf("%d visits, although the first one was committed", n)
		}
	})
}
