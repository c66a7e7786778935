package txn

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// OutcomeKind says whether a transaction is committed.
type OutcomeKind uint8

// The outcomes as callers see them.
const (
	// Unknown: the transaction may be committed, now or later, or not at all.
	Unknown OutcomeKind = iota
	Committed
	// Aborted: the transaction took no effect and never will.
	Aborted
)

// Outcome is the result that a commit returns to its caller.
type Outcome struct {
	Kind OutcomeKind
	// CommitTS is set when Committed, and 0 when there was nothing to write.
	CommitTS ports.Timestamp
	// Mode is the protocol that committed the transaction.
	Mode Mode
	// Failure is the reason if Kind is not Committed.
	Failure sm.Failure
	// Pace is the initial concurrency limit for the client's next commit. It is below the default if the stores were
	// overloaded, and equals [Params].Pace if this commit has measured nothing.
	Pace int
}

func (o *Outcome) fingerprint(h *sm.Hash) {
	h.Uint(uint64(o.Kind))
	h.TS(o.CommitTS)
	h.Uint(uint64(o.Mode))
	o.Failure.Fingerprint(h)
	h.Int(o.Pace)
}
