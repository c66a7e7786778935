package run

import (
	"io"

	"github.com/tikvx/tikvx/adapters/sim"
)

// One in capacitySeeds seeds runs its workload a second time, on stores whose queues overflow.
const capacitySeeds = 17

// addOverloaded adds the results of runOverloaded if the seed selects it.
func (r *Report) addOverloaded(trace io.Writer) {
	if r.Seed%capacitySeeds == 10 {
		r.addFindings(runOverloaded(r.Seed, trace))
	}
}

// runOverloaded runs a seed's workload, faults and checkers on stores that serve 250 to 1,000 requests a second. Their
// queues hold fewer requests than there are tasks. The overload ends with the faults.
func runOverloaded(seed uint64, trace io.Writer) Report {
	n := int(seed / capacitySeeds % 12)
	r := &simulation{
		report: Report{Seed: seed}, workload: workloadOf(seed),
		capacity: sim.Capacity{PerSecond: 250 << (n % 3), Queue: 2 + n%4},
	}
	return r.runAlone("overloaded", trace)
}

// overloaded reports whether the run's stores have a capacity.
func (r *simulation) overloaded() bool { return r.capacity.PerSecond > 0 }
