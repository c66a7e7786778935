package run

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/core/sm"
)

// faultProfile defines the faults of a workload's run.
type faultProfile struct {
	name   string
	faults sim.FaultSet
	// stepTime is the time within which steps usually succeed. If it is 0, they may well fail.
	stepTime time.Duration
	// duration is how long faults are injected. It is shorter with few faults, because more steps complete.
	duration time.Duration
	// depth, if not 0, is the number of points at which a fault is injected. They are drawn in advance, so that each fault
	// has its full effect ([sim.PCT]).
	depth int
}

func (t *trial) drawProfile() faultProfile {
	switch t.random.IntN(16) {
	case 0, 1:
		// The longest wait is for a lock, which ends when the lock's TTL expires.
		return faultProfile{name: "no faults", stepTime: sm.DefaultKnobs().LockTTL, duration: faultPeriod / 20}
	case 2, 3:
		return faultProfile{name: "one store fails", stepTime: 12 * time.Second, duration: faultPeriod / 2,
			faults: sim.FaultsOf(sim.FaultCrash, sim.FaultHang, sim.FaultMove, sim.FaultTransfer,
				sim.FaultOverload, sim.FaultBlankPD)}
	case 4:
		return faultProfile{name: "delays", stepTime: 3 * time.Second, duration: faultPeriod / 4,
			faults: sim.FaultsOf(sim.FaultDuplicate, sim.FaultLateDuplicate, sim.FaultSplit, sim.FaultTransfer,
				sim.FaultOracleGap, sim.FaultStalePD, sim.FaultGapPD)}
	case 5:
		// PD sees a merge at least one second late, and a transaction can meet two merges.
		return faultProfile{name: "regions change", stepTime: 5 * time.Second, duration: faultPeriod * 3 / 4,
			faults: sim.FaultsOf(sim.FaultSplit, sim.FaultTransfer, sim.FaultMerge, sim.FaultMovePeer, sim.FaultLagPD)}
	case 6:
		return faultProfile{name: "few faults", duration: faultPeriod / 10, faults: sim.AllFaults,
			depth: 2 + t.random.IntN(7)}
	}
	return faultProfile{name: "all faults", faults: sim.AllFaults, duration: faultPeriod}
}

// pctDecisions is the approximate number of chooser decisions in a run with few faults.
const pctDecisions = 1 << 13

// duplicates are the faults that a run with GC must not have: a duplicate could arrive after GC has removed the record
// that makes a store reject it.
const duplicates sim.FaultSet = 1<<sim.FaultDuplicate | 1<<sim.FaultLateDuplicate
