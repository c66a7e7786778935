package simtest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
)

// oneFaultAt adds one fault at a site to a search.
func oneFaultAt(site sim.Site, cfg sim.Config, b sim.Bounds) (sim.Config, sim.Bounds) {
	cfg.Faults = site.Faults()
	b.Sites, b.Depth, b.Most = []sim.Site{site}, -1, 1
	return cfg, b
}

func TestThoroughDeliversALateWriteAtEachStep(t *testing.T) {
	test := func(w *World, db *app.Client) string {
		seen := tasksOf(func(ctx context.Context, _ *World, db *app.Client) string {
			short, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
			defer cancel()
			if _, err := db.Raw(app.Atomic()).PutIfAbsent(short, []byte("k"), []byte("v")); app.OutcomeOf(err) != app.Unknown {
				return ""
			}
			return rawValue(ctx, db, "k") + rawValue(ctx, db, "k")
		})(w, db)
		if seen == "" {
			return "known"
		}
		return seen + rawValue(w.Context(), db, "k")
	}
	cfg, b := oneFaultAt(sim.SiteRequestLost, rawCluster, oneExpiry)
	requireOutcomes(t, cfg, b, test, "known", "vvv", ".vv", "..v", "...")
	cfg, b = oneFaultAt(sim.SiteSlow, rawCluster, oneExpiry)
	requireOutcomes(t, cfg, b, test, "known", "vvv", ".vv", "..v")
	cfg, b = oneFaultAt(sim.SiteCutOff, rawCluster, oneExpiry)
	requireReaches(t, cfg, b, ".vv", test)
	cfg, b = oneFaultAt(sim.SiteRequestLost, rawCluster, onlyOrders)
	requireOutcomes(t, cfg, b, test, "known", "...")
}

func TestThoroughDeliversALateOnePhaseCommit(t *testing.T) {
	cfg, b := oneFaultAt(sim.SiteCutOff, sim.Config{}, oneExpiry)
	requireReaches(t, cfg, b, ".k", tasksOf(func(ctx context.Context, w *World, db *app.Client) string {
		if app.OutcomeOf(write(ctx, w.Client("fast", app.FastCommits()), "k")) != app.Unknown {
			return ""
		}
		return sees(ctx, w, db, "k") + sees(ctx, w, db, "k")
	}))
}

func TestThoroughDeliversTheWriteOfAKilledProcess(t *testing.T) {
	payments := func(ctx context.Context, db *app.Client) (n int) {
		for range db.Raw().Scan(ctx) {
			n++
		}
		return n
	}
	test := func(w *World, db *app.Client) string {
		starts := 0
		w.Process("payer", func(ctx context.Context, db *app.Client) (err error) {
			starts++
			if payments(ctx, db) == 0 {
				_, err = db.Raw(app.Atomic()).PutIfAbsent(ctx, fmt.Append(nil, starts), []byte("5"))
			}
			return err
		})
		w.Wait()
		return fmt.Sprint(payments(w.Context(), db))
	}
	requireOutcomes(t, rawCluster, sim.Bounds{Thorough: true, Reduce: true, Kills: 1}, test, "1", "2")
	requireOutcomes(t, rawCluster, sim.Bounds{AllOrders: true, Reduce: true, Kills: 1}, test, "1")
}
