package monitor

import (
	"slices"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// staleEpoch tracks a client's use of a region epoch that a store has rejected as stale.
type staleEpoch struct {
	at ports.Instant
	// lookups is the client's number of region lookups at the rejection. sent counts later requests with the epoch.
	lookups, sent int
}

// maxStaleSends is how often a client may send a rejected epoch before PD has responded. It is not 0, because
// concurrent calls may be about to send that epoch when the rejection arrives.
const maxStaleSends = 2

// provesStale reports whether a region error proves that a region version is stale: the store returned a newer epoch,
// or other regions in its place.
func provesStale(version ports.RegionVersion, f *ports.RegionFault) bool {
	if f.Kind != ports.FaultEpochNotMatch || len(f.Regions) == 0 {
		return false
	}
	return !slices.ContainsFunc(f.Regions, func(r ports.Region) bool {
		return r.ID == version.ID && r.Epoch.Version <= version.Epoch.Version && r.Epoch.ConfVer <= version.Epoch.ConfVer
	})
}

// recordStaleEpoch records the epoch of an attempt if the client sees a region error that proves it stale.
func (a *clientState) recordStaleEpoch(t *sim.Attempt, f *ports.RegionFault) {
	if _, known := a.stale[t.Header.Region]; !known && provesStale(t.Header.Region, f) && !t.Dropped() {
		a.stale[t.Header.Region] = staleEpoch{at: t.Client.Now(), lookups: a.lookups}
	}
}

// checkStaleEpoch finds an attempt that uses a rejected epoch too often.
func (m *Stores) checkStaleEpoch(a *clientState, t *sim.Attempt) {
	r, refused := a.stale[t.Header.Region]
	switch {
	case !refused || t.Sent.Sub(r.at) <= reactionTime:
	case a.lookups > r.lookups && !t.Client.Locating(), m.regionTTL > 0 && t.Sent.Sub(r.at) >= m.regionTTL:
		// The old epoch is allowed again. Either PD has responded since the rejection, or the newer region has expired from
		// the region cache and a long-running call has only the old epoch.
		delete(a.stale, t.Header.Region)
	default:
		r.sent++
		a.stale[t.Header.Region] = r
		if r.sent > maxStaleSends {
			m.lapse(t.Client, verdict.StaleEpoch, "sends version %v of region %d for the %d. time since it was refused",
				t.Header.Region.Epoch, t.Header.Region.ID, r.sent)
		}
	}
}
