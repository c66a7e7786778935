package region

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Report schedules a heartbeat that reports a changed region to PD (raftstore: store/worker/pd.rs).
func (g *Groups) Report(r *Region) {
	g.Change(r)
	g.PD.Hear()
}

// Reported returns the regions that have changed since their last heartbeat, in key order. A region without a serving
// leader is reported only after it gets a serving leader. Until then, PD keeps the old record with the old leader.
func (g *Groups) Reported() []ports.Region {
	var list []ports.Region
	leaderless := g.unreported[:0]
	for _, r := range g.unreported {
		if g.ByID[r.ID] != r {
			continue
		}
		if _, hasLeader := g.Serving(r); !hasLeader {
			leaderless = append(leaderless, r)
			continue
		}
		r.needsReport = false
		list = append(list, r.Region)
		list[len(list)-1].Peers = g.reportedPeers(r)
	}
	clear(g.unreported[len(leaderless):])
	g.unreported = leaderless
	slices.SortFunc(list, func(a, b ports.Region) int { return bytes.Compare(a.Range.Start, b.Range.Start) })
	return list
}
