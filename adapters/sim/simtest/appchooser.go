package simtest

import (
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"

	"github.com/tikvx/tikvx/adapters/sim"
)

// appChooser makes the decisions of a checked run from a seed.
//
// A fixed rate would spend the application's faults on its busiest loop. The rate is therefore kept for each place in
// the application, and falls whenever a fault strikes there. Code that runs rarely or late, such as a recovery, meets
// the full rate, and the number of faults grows only with the logarithm of the run's length.
type appChooser struct {
	cluster *sim.Seeded
	random  *rand.Rand
	// splits is nil unless the seed splits regions inside requests.
	splits *splitChooser
	// classes are the fault classes that the seed has enabled. focused is set if it has only one.
	classes sim.FaultSet
	focused bool
	// biases has the seed's bias for each site and point. The stacks and rates of its keys are 0.
	biases map[opportunity]bias
	// next describes the opportunity that the next decision is about.
	next opportunity
	// strikes counts the faults at each opportunity, and total all of them.
	strikes map[opportunity]int
	total   int
}

// opportunity is a place in the application at which a fault can strike.
type opportunity struct {
	site sim.Site
	// stack identifies the place of a call, and point the moment within that call.
	stack uint64
	point string
	// rate is the probability of the first fault there, at an intensity of 1.
	rate float64
}

const (
	// maxAppFaults limits the application's faults in a run. The second half is kept for places that have had none.
	maxAppFaults = 64
	// maxRate leaves a chance to get past every opportunity.
	maxRate = 0.6
)

// newAppChooser returns the chooser of a seed. The two commit modes get different faults of the application.
func newAppChooser(seed uint64, fast bool, allowed sim.FaultSet) *appChooser {
	stream := uint64(0x2545f4914f6cdd1d)
	if fast {
		stream = ^stream
	}
	c := &appChooser{
		random: rand.New(rand.NewPCG(seed, stream)), strikes: map[opportunity]int{}, biases: map[opportunity]bias{},
	}
	c.splits = newSplitChooser(seed, fast, allowed)
	c.selectClasses(seed, fast, allowed&sim.AppFaults)
	if c.focused || c.classes != 0 && c.random.IntN(4) == 0 {
		allowed = 0
	}
	c.cluster = sim.NewSwarm(seed, allowed&sim.AllFaults)
	c.classes |= c.cluster.Faults()
	return c
}

// selectClasses enables some of the application's fault classes. Faults hide each other's effects, so each seed has one
// class alone in one of the commit modes, and consecutive seeds take the classes in turn.
func (c *appChooser) selectClasses(seed uint64, fast bool, allowed sim.FaultSet) {
	var each []sim.FaultSet
	for f := range sim.Fault(sim.NumFaults) {
		if allowed.Has(f) {
			each = append(each, sim.FaultsOf(f))
		}
	}
	n := uint64(len(each))
	if n == 0 {
		return
	}
	c.classes, c.focused = each[seed%n], fast == ((seed%n+seed/n)%2 == 0)
	if !c.focused {
		c.classes |= allowed & sim.FaultSet(c.random.Uint64())
		if c.random.IntN(2) == 0 { // most bugs need a failed call
			c.classes |= allowed & sim.FaultsOf(sim.FaultCutOff)
		}
	}
}

// Choose implements [sim.Chooser].
func (c *appChooser) Choose(site sim.Site, n int) int {
	if site == sim.SiteSplitRequest {
		return c.splits.choose(n)
	}
	if site.Faults()&sim.AppFaults == 0 {
		return c.cluster.Choose(site, n)
	}
	strikes, b := c.strikes[c.next], c.bias()
	rate := min(c.next.rate*b.intensity, maxRate) * math.Pow(b.damping, float64(strikes))
	if c.total >= maxAppFaults || c.total >= maxAppFaults/2 && strikes > 0 || c.random.Float64() >= rate {
		return 0
	}
	c.strikes[c.next]++
	c.total++
	if b.narrow {
		return 1 + int(b.variant*float64(n-1))
	}
	return 1 + c.random.IntN(n-1)
}

// bias makes a seed concentrate on some faults, since a mix of all of them hides many bugs (Groce et al., Swarm
// Testing, ISSTA 2012).
type bias struct {
	// intensity multiplies the rates. damping multiplies the rate of an opportunity after each of its faults.
	intensity, damping float64
	// If narrow is set, every fault has the same variant. variant is its position among them, from 0 to 1.
	narrow  bool
	variant float64
}

// bias returns the bias for the next opportunity.
func (c *appChooser) bias() bias {
	kind := opportunity{site: c.next.site, point: c.next.point}
	b, drawn := c.biases[kind]
	if !drawn {
		b = bias{[...]float64{0.05, 0.3, 1, 1, 2}[c.random.IntN(5)], 0.25, c.random.IntN(3) == 0, c.random.Float64()}
		if c.focused {
			b.intensity = max(b.intensity, 1)
		}
		if b.intensity < 1 { // rare faults can afford to reach the late passes of a loop
			b.damping = 0.8
		}
		c.biases[kind] = b
	}
	return b
}

// String prints the seed, the rates of the cluster's faults and the application's fault classes.
func (c *appChooser) String() string {
	rates := fmt.Sprint(c.cluster)
	if c.splits != nil {
		rates += fmt.Sprintf(" %s=%.4f", sim.SiteSplitRequest, splitAtRequest)
	}
	return rates + formatClasses(c.classes&sim.AppFaults)
}

// stackID returns a hash of the calling goroutine's stack. Only the equality of two results is the same in every build.
func stackID() uint64 {
	var pcs [48]uintptr
	var hash uint64
	for _, pc := range pcs[:runtime.Callers(2, pcs[:])] {
		hash = (hash ^ uint64(pc)) * 0x100000001b3
	}
	return hash
}
