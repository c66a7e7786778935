package choose

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
)

// PCT is a chooser based on probabilistic concurrency testing (Burckhardt et al., A Randomized Scheduler with
// Probabilistic Guarantees of Finding Bugs, ASPLOS 2010). Most bugs need only a few events in an unusual order, and
// injecting faults everywhere masks these bugs. The paper's scheduler therefore runs threads by priority, and lowers a
// priority at a few points that are drawn before the run. Here the fault-free run replaces the priority order: all
// choices are 0, except at depth points. Each point is one decision at one site. At a point, either a fault is injected
// or a delay takes its maximum, so that other in-flight messages overtake the delayed event.
//
// The site of a point is drawn uniformly, and so is the power of two that bounds its index among that site's decisions.
// The length of the run need not be known. The i-th decision (from 0) of one of S sites is therefore a given point with
// a probability of at least
//
//	p(i) = 1 / (2·S·(1+log₂(length))·(i+1))
//
// A bug that needs d such deviations in an otherwise fault-free run is found with a probability of at least
// d!·p(i₁)·…·p(i_d), times 1/(n-1) for each fault that has n-1 variants. The bound holds for any program.
//
// Inputs have no fault-free alternative and are chosen uniformly: workload operations, the store that a fault hits, and
// split keys.
type PCT struct {
	random *rand.Rand
	seed   uint64
	// points holds, for each site, the ascending indexes of the decisions at which the run deviates. calls counts each
	// site's decisions.
	points [numSites][]int
	calls  [numSites]int
}

// isDelaySite marks the sites that choose a duration.
var isDelaySite = [numSites]bool{
	SiteDelay: true, SiteExecute: true, SiteOracleDelay: true, SiteElection: true, SiteMerge: true,
	SiteCatchUp: true,
}

// NewPCT returns a chooser that deviates at depth points, each among the first length decisions of a site. It injects
// only the allowed fault classes.
func NewPCT(seed uint64, depth, length int, allowed FaultSet) *PCT {
	p := &PCT{random: rand.New(rand.NewPCG(seed, pcgStream)), seed: seed}
	open := deviationSites(allowed)
	for range depth {
		site := open[p.random.IntN(len(open))]
		place := p.random.IntN(1 << p.random.IntN(bits.Len(uint(max(length-1, 0)))+1))
		p.points[site] = append(p.points[site], place)
	}
	for site := range numSites {
		slices.Sort(p.points[site])
		p.points[site] = slices.Compact(p.points[site])
	}
	return p
}

// deviationSites returns the sites at which a run can deviate.
func deviationSites(allowed FaultSet) []Site {
	var open []Site
	for site := range numSites {
		if isDelaySite[site] || siteRates[site] != 0 && (siteFaults[site] == 0 || siteFaults[site]&allowed != 0) {
			open = append(open, site)
		}
	}
	return open
}

// Choose implements [Chooser].
func (p *PCT) Choose(site Site, n int) int {
	if !isDelaySite[site] && siteRates[site] == 0 {
		return p.random.IntN(n)
	}
	at := p.calls[site]
	p.calls[site]++
	if len(p.points[site]) == 0 || p.points[site][0] != at {
		return 0
	}
	p.points[site] = p.points[site][1:]
	if isDelaySite[site] {
		return n - 1
	}
	return 1 + p.random.IntN(n-1)
}

// String prints the seed and the points that are still to come.
func (p *PCT) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed=%d pct", p.seed)
	for site := range numSites {
		for _, place := range p.points[site] {
			fmt.Fprintf(&b, " %s@%d", site, place)
		}
	}
	return b.String()
}
