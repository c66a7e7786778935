package main

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/tikvx/tikvx"
	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/simtest"
)

func TestVisitsAreCounted(t *testing.T) {
	simtest.Check(t, sim.Config{}, func(w *simtest.World, db *tikvx.Client) {
		counted, unknown := 0, 0
		for i := range 3 {
			w.Go(fmt.Sprint("visitor-", i), func(ctx context.Context) error {
				for range 5 {
					call, cancel := context.WithTimeout(ctx, time.Second)
					_, err := visit(call, db, "home")
					cancel()
					switch tikvx.OutcomeOf(err) {
					case tikvx.Committed:
						counted++
					case tikvx.Unknown:
						unknown++ // the response was lost, so the visit may have been counted
					}
				}
				return nil
			})
		}
		w.Wait() // faults happen until here; then the cluster is healthy again

		n, err := visit(w.Context(), db, "home")
		w.NoErr(err)
		if n < counted+1 || n > counted+unknown+1 {
			w.Errorf("%d visits, of which %d were counted and %d are unknown", n-1, counted, unknown)
		}
	})
}
