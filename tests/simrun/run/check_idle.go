package run

import (
	"fmt"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/sm"
)

// shortRegionTTL is the maximum region cache TTL for which a run waits until unused regions are evicted.
const shortRegionTTL = 2 * time.Second

// checkIdle leaves the clients idle in the healed cluster. Their resource usage must return to its initial level.
func (r *simulation) checkIdle() {
	began := r.world.Now()
	for _, o := range r.opened {
		if o.process.Crashed() {
			continue
		}
		idle := func() bool { return o.db.Usage().Operations+o.db.Usage().Cleaning == 0 && o.process.Pending() == 0 }
		if !r.runUntil(began.Add(drainTime), idle) {
			r.failf("%s is not idle %v after its last call: %d operations, %d requests", o.process.Name(), drainTime,
				o.db.Usage().Operations, o.process.Pending())
		}
	}
	if r.knobs.RegionTTL <= shortRegionTTL {
		forgotten := r.world.Now().Add(r.knobs.RegionTTL + r.knobs.RegionTTLJitter + shortRegionTTL)
		r.runUntil(forgotten, func() bool { return false })
	}
	r.runUntil(r.healed.Add(2*drift), func() bool { return false }) // let the clock catch up with the timestamps
	for _, o := range r.opened {
		if !o.process.Crashed() {
			r.checkClockEstimate(o.db, healthyDrift)
			for _, excess := range checkIdleUsage(o.db.Usage(), &r.knobs) {
				r.failf("%s %s", o.process.Name(), excess)
			}
		}
	}
}

// checkIdleUsage checks the cache sizes of an idle client against their limits.
func checkIdleUsage(u app.Usage, k *sm.Knobs) []string {
	var wrong []string
	if u.Txns > k.TxnStatusEntries {
		wrong = append(wrong, fmt.Sprintf("keeps the status of %d transactions instead of %d", u.Txns, k.TxnStatusEntries))
	}
	if u.Regions > 0 && k.RegionTTL <= shortRegionTTL {
		wrong = append(wrong, fmt.Sprintf("keeps %d regions that were not used for %v", u.Regions, k.RegionTTL))
	}
	return wrong
}
