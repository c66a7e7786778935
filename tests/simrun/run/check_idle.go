package run

import (
	"slices"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// shortRegionTTL is the maximum region cache TTL for which a run waits until unused regions are evicted.
const shortRegionTTL = 2 * time.Second

// living returns the clients that have not crashed.
func (r *workloadScenario) living() []openClient {
	return slices.DeleteFunc(slices.Clone(r.opened), func(o openClient) bool { return o.process.Crashed() })
}

// checkIdle leaves the clients idle in the healed cluster. Their resource usage must return to its initial level.
func (r *workloadScenario) checkIdle() {
	for _, o := range r.living() {
		r.await("the background work of "+o.process.Name(), usualTime, func() bool {
			return o.db.Usage().Operations+o.db.Usage().Cleaning == 0 && o.process.Pending() == 0
		})
	}
	k := &r.knobs
	if k.RegionTTL <= shortRegionTTL {
		r.runFor(k.RegionTTL + k.RegionTTLJitter + shortRegionTTL)
	}
	r.runUntil(r.healed.Add(2*drift), nil) // let the clock catch up with the timestamps
	for _, o := range r.living() {
		r.checkClockEstimate(o.db, healthyDrift)
		if u := o.db.Usage(); u.Txns > k.TxnStatusEntries || u.Regions > 0 && k.RegionTTL <= shortRegionTTL {
			r.lapsef(verdict.Memory, "%s keeps %d unused regions, and the status of %d transactions", o.process.Name(),
				u.Regions, u.Txns)
		}
	}
}

// closeClients closes every client that has not crashed. No store request or PD query may stay pending.
func (r *workloadScenario) closeClients() {
	living := r.living()
	for _, o := range living {
		r.spawn(o.process.Name()+".close", func(*sim.Task) { r.must("Close", usualTime, o.db.Close) })
	}
	r.await("the requests of closed clients", usualTime, func() bool {
		return r.idle() && !slices.ContainsFunc(living, func(o openClient) bool { return o.process.Pending() > 0 })
	})
}
