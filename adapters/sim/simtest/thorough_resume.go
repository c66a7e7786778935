package simtest

import "github.com/tikvx/tikvx/adapters/sim"

// maxResumptions limits how often a run is made again. Goroutines of different parents may never have a certain order.
const maxResumptions = 5

// resumption lets a search make a run again. It repeats the choices so far, and then goes on with the search's.
type resumption struct {
	*sim.Exhaustive
	made        []int
	next, tries int
}

// Choose implements [sim.Chooser].
func (r *resumption) Choose(site sim.Site, n int) int {
	if r.next == len(r.made) {
		r.made = append(r.made, r.Exhaustive.Choose(site, n))
	}
	r.next++
	return min(r.made[r.next-1], n-1)
}

func (p *plan) searchSource() sim.Chooser {
	if p.resumption != nil {
		return p.resumption
	}
	return p.exhaustive
}

// attemptInOrder makes a run. Now and then the Go runtime hides the order in which goroutines were started (see
// startedInOrder). A search of all orders would fail as incomplete, so it makes no decision after that, and tries
// again.
func (s *session) attemptInOrder(p plan) *Result {
	s.t.Helper()
	if p.steps && p.exhaustive != nil {
		p.resumption = &resumption{Exhaustive: p.exhaustive}
	}
	for {
		r := attempt(s.t, s.cfg, p, s.test)
		if r.Failed() || !r.faultStats.search.unordered {
			return r
		}
		p.resumption.next = 0
		p.resumption.tries++
	}
}
