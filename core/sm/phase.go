package sm

import (
	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// Phase is a stage of a transaction whose duration is reported to observers.
type Phase uint8

// The phases. PhaseNone is the time outside the others.
const (
	PhaseNone Phase = iota
	// PhaseLock is the acquisition of pessimistic locks.
	PhaseLock
	// PhasePrewrite is the prewrite of all keys.
	PhasePrewrite
	// PhaseTimestamp is a commit's wait for PD: for a timestamp and for the GC safe point.
	PhaseTimestamp
	// PhaseCommit is the commit of the primary.
	PhaseCommit
	// PhaseValidate is the validation of a serializable transaction's reads.
	PhaseValidate
)

// String implements [fmt.Stringer].
func (p Phase) String() string {
	return enum.Name(p, "Phase", []string{
		PhaseNone: "none", PhaseLock: "lock", PhasePrewrite: "prewrite", PhaseTimestamp: "timestamp",
		PhaseCommit: "commit", PhaseValidate: "validate",
	})
}

// Phased is a root machine whose time the runner divides into phases.
type Phased interface {
	// Phase returns the phase that the machine is in until its next step.
	Phase() Phase
}

// Transactional is a root machine that works for one transaction or snapshot.
type Transactional interface {
	// Txn returns the transaction's start_ts, or the read timestamp of a snapshot read.
	Txn() ports.Timestamp
}
