package run

import (
	"fmt"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/core/sm"
)

// faultProfile defines the faults of a run. Of every sixteen seeds:
//   - two have no faults, one has faults that only cause delays, one changes regions constantly, and two lose one store
//     at a time. No step may fail in these runs, or in any run after the audit;
//   - one has a few faults at points that are drawn in advance, so that each fault has its full effect ([sim.PCT]);
//   - the others have all faults.
type faultProfile struct {
	faults sim.FaultSet
	// stepTimeout is the time within which every step must succeed. If it is 0, steps may fail.
	stepTimeout time.Duration
	// duration is how long faults are injected.
	duration time.Duration
	// depth is the number of points at which a fault is injected. If it is 0, faults occur at rates drawn from the seed.
	depth int
}

func faultProfileOf(seed uint64) faultProfile {
	switch seed % 16 {
	case 7, 15:
		// The longest wait is for a lock, which ends when the lock's TTL expires.
		return faultProfile{stepTimeout: sm.DefaultKnobs().LockTTL, duration: faultPeriod / 20}
	case 5, 13:
		return faultProfile{stepTimeout: 12 * time.Second, duration: faultPeriod / 2,
			faults: sim.FaultsOf(sim.FaultCrash, sim.FaultHang, sim.FaultMove, sim.FaultTransfer,
				sim.FaultOverload, sim.FaultBlankPD)}
	case 3:
		return faultProfile{stepTimeout: 3 * time.Second, duration: faultPeriod / 4,
			faults: sim.FaultsOf(sim.FaultDuplicate, sim.FaultLateDuplicate, sim.FaultSplit, sim.FaultTransfer,
				sim.FaultOracleGap, sim.FaultStalePD, sim.FaultGapPD)}
	case 11:
		// Regions change, and PD's followers lag. PD sees a merge at least one second late, and a transaction can meet two
		// merges.
		return faultProfile{stepTimeout: 5 * time.Second, duration: faultPeriod * 3 / 4,
			faults: sim.FaultsOf(sim.FaultSplit, sim.FaultTransfer, sim.FaultMerge, sim.FaultMovePeer, sim.FaultLagPD)}
	case 4:
		return faultProfile{duration: faultPeriod / 10, faults: sim.AllFaults, depth: 2 + int(seed/16%7)}
	}
	return faultProfile{faults: sim.AllFaults, duration: faultPeriod}
}

// maxRequestsPerKey limits the requests that a transaction may send per key. Without faults it needs a prewrite, a
// commit, and a few more requests for conflicts. With faults or full queues the limit allows retries with backoff until
// the call times out, but not a retry loop without backoff.
func (w *faultProfile) maxRequestsPerKey() float64 {
	if w.faults == 0 && w.stepTimeout > 0 {
		return 6
	}
	return 100
}

// pctDecisions is the approximate number of chooser decisions in a run with few faults.
const pctDecisions = 1 << 13

// describedChooser is a chooser whose String describes the faults that it allows.
type describedChooser interface {
	sim.Chooser
	fmt.Stringer
}

// chooser returns the chooser for a seed, and the faults that it can inject.
func (w *faultProfile) chooser(seed uint64) (describedChooser, sim.FaultSet) {
	if w.depth > 0 {
		return sim.NewPCT(seed, w.depth, pctDecisions, w.faults), w.faults
	}
	swarm := sim.NewSwarm(seed, w.faults)
	return swarm, swarm.Faults()
}
