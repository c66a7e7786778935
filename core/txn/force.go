package txn

import (
	"bytes"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// onForced records the result of a request with WakeUpModeForceLock. If the key was written after for_update_ts, the
// lock's for_update_ts is that version's commit_ts. The returned value belongs to the locked version.
func (a *Acquire) onForced(worker int, results []ports.LockResult) {
	r, held := &results[0], &a.found[0]
	switch {
	case len(results) == 1 && r.Kind == ports.LockResultNormal:
	case len(results) == 1 && r.Kind == ports.LockResultWithConflict && r.ConflictTS > a.forUpdateTS:
		a.forUpdateTS = r.ConflictTS
	default: // a store reports a key that it has not locked as a key error
		a.failure, a.mayHoldLocks = sm.Failure{Code: sm.FailProtocol, Text: "not the result of a forced lock"}, true
		return
	}
	if held.Exists = r.Existence; held.Exists && a.params.Values {
		held.Value = bytes.Clone(r.Value)
	}
	a.markLocked(worker)
}

// releaseTS returns the for_update_ts up to which a failed call's locks are removed. An unanswered forced request may
// have locked at the commit_ts of a version that the client does not know.
func (a *Acquire) releaseTS() ports.Timestamp {
	if a.params.Force {
		return ports.MaxTimestamp
	}
	return a.forUpdateTS
}

// constraints returns the for_update_ts constraints of the mutations in [from, to).
func (p *prewrite) constraints(from, to int) []ports.ForUpdateTSConstraint {
	var list []ports.ForUpdateTSConstraint
	for i, at := range p.expectedTS[min(from, len(p.expectedTS)):min(to, len(p.expectedTS))] {
		if at != 0 {
			list = append(list, ports.ForUpdateTSConstraint{Index: uint32(i), ForUpdateTS: at})
		}
	}
	return list
}

// addExpectedTS records the for_update_ts that the last mutation's lock must have, if l specifies one.
func (w *writes) addExpectedTS(l *Locks, k *keyIterator) {
	if at := l.Expected[string(k.key)]; at != 0 && k.locked {
		w.expectedTS = append(w.expectedTS, make([]ports.Timestamp, len(w.mutations)-len(w.expectedTS))...)
		w.expectedTS[len(w.mutations)-1] = at
	}
}

func hashTimestamps(h *sm.Hash, list []ports.Timestamp) {
	h.Int(len(list))
	for _, ts := range list {
		h.TS(ts)
	}
}
