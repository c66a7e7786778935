package txn

import "github.com/tikvx/tikvx/core/sm"

// knownOutcome is the client's knowledge of whether a transaction is committed. It is a fold over the results of all
// attempts to commit the primary, and has no other source. The zero value means that no attempt was submitted.
type knownOutcome struct {
	kind knownOutcomeKind
	// mayBeApplied is set if a finished attempt may have been applied, or may be applied later.
	mayBeApplied bool
}

type knownOutcomeKind uint8

const (
	// outcomeImpossible: no attempt was applied, and no attempt in flight can be.
	outcomeImpossible knownOutcomeKind = iota
	// outcomeMaybe: the transaction may be committed, now or later.
	outcomeMaybe
	outcomeCommitted
	outcomeAborted
)

var knownOutcomeKinds = [...]string{
	outcomeImpossible: "impossible", outcomeMaybe: "maybe", outcomeCommitted: "committed", outcomeAborted: "aborted",
}

// evidence is an observation about one attempt to commit the primary.
type evidence uint8

const (
	// attemptSubmitted: an attempt was handed to the transport.
	attemptSubmitted evidence = iota
	// attemptUnapplied: the attempt was not sent, or a region error proves that it was not applied. This says nothing
	// about earlier attempts.
	attemptUnapplied
	// attemptLost: no response came, or an error that can follow a Raft proposal (see MayBeApplied of ports.RegionFault
	// and ports.KeyError).
	attemptLost
	// attemptRejected: TiKV executed the attempt and returned a key error. Earlier attempts may still be in flight.
	attemptRejected
	// commitTSExpired: the primary's lock exists and rejects commit_ts, so no attempt up to now can succeed.
	commitTSExpired
	// primaryRolledBack: the primary has neither the transaction's lock nor its commit record, and GC cannot have removed
	// that record.
	primaryRolledBack
	// attemptApplied: the primary is committed.
	attemptApplied
)

// fold returns the outcome after one more piece of evidence. Committed and aborted are final.
func (f knownOutcome) fold(e evidence) knownOutcome {
	if f.kind == outcomeCommitted || f.kind == outcomeAborted {
		return f
	}
	switch e {
	case attemptSubmitted:
		f.kind = outcomeMaybe
	case attemptUnapplied, attemptRejected:
		f.kind = outcomeImpossible
		if f.mayBeApplied {
			f.kind = outcomeMaybe
		}
	case attemptLost:
		f.kind, f.mayBeApplied = outcomeMaybe, true
	case commitTSExpired:
		f.kind, f.mayBeApplied = outcomeImpossible, false
	case primaryRolledBack:
		f.kind, f.mayBeApplied = outcomeAborted, false
	case attemptApplied:
		f.kind, f.mayBeApplied = outcomeCommitted, false
	}
	return f
}

func (f knownOutcome) fingerprint(h *sm.Hash) {
	h.Uint(uint64(f.kind))
	h.Bool(f.mayBeApplied)
}
