package check

import (
	"slices"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/ports"
)

// refusal is what a client does with the version of a region that a store has refused as outdated.
type refusal struct {
	at ports.Instant
	// lookups is how often PD had been asked for regions by then. sent counts the requests with that version since.
	lookups, sent int
}

// maxRefused is how often a client may send a version of a region after a store has refused it, until PD has answered:
// calls that run at the same time may be about to send it.
const maxRefused = 2

// outdated reports whether a fault proves that a version of a region is no more: the store has returned a newer one, or
// others in its place.
func outdated(version ports.RegionVersion, f *ports.RegionFault) bool {
	if f.Kind != ports.FaultEpochNotMatch || len(f.Regions) == 0 {
		return false
	}
	return !slices.ContainsFunc(f.Regions, func(r ports.Region) bool {
		return r.ID == version.ID && r.Epoch.Version <= version.Epoch.Version && r.Epoch.ConfVer <= version.Epoch.ConfVer
	})
}

// refuse notes that a store has refused the version of an attempt.
func (a *clientState) refuse(t *sim.Attempt, f *ports.RegionFault) {
	if _, known := a.refused[t.Header.Region]; !known && outdated(t.Header.Region, f) {
		a.refused[t.Header.Region] = refusal{at: t.Client.Now(), lookups: a.lookups}
	}
}

// insists holds an attempt against the versions that stores have refused.
func (m *Stores) insists(a *clientState, t *sim.Attempt) {
	r, refused := a.refused[t.Header.Region]
	switch {
	case !refused || t.Sent.Sub(r.at) <= settled:
	case a.lookups > r.lookups && !t.Client.Locating(), m.regionLife > 0 && t.Sent.Sub(r.at) >= m.regionLife:
		// PD has returned what it knows, or the client has forgotten the newer region, and a call that was on its way
		// for all that time has only the old one.
		delete(a.refused, t.Header.Region)
	default:
		r.sent++
		a.refused[t.Header.Region] = r
		if r.sent > maxRefused {
			m.report(t.Client, "sends version %v of region %d for the %d. time since it was refused",
				t.Header.Region.Epoch, t.Header.Region.ID, r.sent)
		}
	}
}
