package explore

import (
	"fmt"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/core/serial"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// result is something that a call has returned to the program, such as a key's value. A serializable transaction's read
// set is built from its results, and the checks of this file compare the results with the versions in the engine.
type result struct {
	// The observation's timestamp is the read timestamp, or 0 if a lock protects the result.
	observation
	kind resultKind
	// own is set if a scan has met an entry of the write buffer.
	own bool
	// scan and writes are set for the kind scanBegan: the scan's operation, and the write buffer when the scan began.
	scan   *Op
	writes view
}

type resultKind uint8

const (
	gotValue resultKind = iota
	gotExistence
	// assumedAbsent is a key that was inserted and deleted again. The commit finds it in the write buffer.
	assumedAbsent
	scanBegan
	// scanMet is a key that a scan has returned, or has passed over.
	scanMet
	scanEnded
)

// show records a result in the client's history, if the program is serializable or [Config].SerialOrder is set. Results
// after the call of Commit are ignored.
func (t *transition) show(r result) {
	if h := &t.c.history; (t.c.program.Serializable || t.x.config.SerialOrder) && !h.sealed {
		h.results = with(h.results, r, nil)
	}
}

func (r *result) fingerprint(h *sm.Hash) {
	r.observation.fingerprint(h)
	h.Uint(uint64(r.kind))
	h.Bool(r.own)
	if r.scan != nil {
		h.Uint(uint64(r.scan.Kind))
		hashKeys(h, r.scan.Keys)
		r.writes.fingerprintBuffer(h)
	}
}

// readSet builds the transaction's read set from its results, with the same calls as the real client.
func (h *history) readSet() *serial.ReadSet {
	reads := &serial.ReadSet{}
	var scan serial.ScanID
	for i := range h.results {
		switch r := &h.results[i]; {
		case r.kind == gotValue && r.found:
			reads.Key([]byte(r.key), r.at, serial.Value([]byte(r.value)))
		case r.kind == gotValue, r.kind == gotExistence:
			reads.Key([]byte(r.key), r.at, serial.Existence(r.found))
		case r.kind == scanBegan:
			scan = reads.Scan(r.scan.scanRange(), r.scan.Kind == ScanLast, false, r.writes.buffer().View())
		case r.kind == scanMet && r.found:
			reads.Pair(scan, []byte(r.key), []byte(r.value))
		case r.kind == scanEnded:
			reads.End(scan)
		}
	}
	return reads
}

// stateAt returns the values of the keys that exist at ts, without the versions of the transaction except.
func (e *engine) stateAt(ts, except ports.Timestamp) map[string]string {
	state := map[string]string{}
	for _, v := range e.versions { // versions of a key ascend
		if v.commit <= ts && v.start != except {
			v.applyTo(state)
		}
	}
	return state
}

func (v *version) applyTo(state map[string]string) {
	if v.kind == ports.KindPut {
		state[v.key] = v.value
	} else if v.kind == ports.KindDelete {
		delete(state, v.key)
	}
}

// isStored reports whether the result describes a key in the stores.
func (r *result) isStored() bool { return r.kind != scanBegan && r.kind != scanEnded && !r.own }

func (r *result) matches(value string, found bool) bool {
	return found == r.found && (r.kind == gotExistence || value == r.value)
}

// staleResult returns the first result that differs from the data in state, or nil. It skips the results that came from
// the write buffer.
func (h *history) staleResult(state map[string]string) *result {
	for i := range h.results {
		r := &h.results[i]
		if value, found := state[r.key]; r.isStored() && !r.matches(value, found) {
			return r
		}
	}
	return nil
}

// checkSerializable checks that the results of a serializable transaction match the data at its commit_ts. If it has
// succeeded without a commit_ts, they must match the data at its start_ts, or after a later commit.
func (c *client) checkSerializable(e *engine) string {
	h := &c.history
	if commit := e.commitOf(c.start); commit != 0 {
		if r := h.staleResult(e.stateAt(commit, c.start)); r != nil {
			return fmt.Sprintf("saw %q of %s, which is not true at its commit at %s", r.value, r.key, tsName(commit))
		}
		return ""
	}
	fits := func(ts ports.Timestamp) bool { return h.staleResult(e.stateAt(ts, c.start)) == nil }
	if !c.succeeded() || fits(c.start) ||
		slices.ContainsFunc(e.versions, func(v version) bool { return v.commit > c.start && fits(v.commit) }) {
		return ""
	}
	return "has succeeded, and no timestamp has all that it saw"
}

func (c *client) succeeded() bool { return c.answered && c.outcome == txn.Committed }

// NoSerialOrder is the violation of [Config].SerialOrder.
const NoSerialOrder = "no serial order of the transactions gives their results and the final data"

// checkSerialOrder checks a terminal state, whose resolved data is e, against [Config].SerialOrder.
func (x *Explorer) checkSerialOrder(s *state, e *engine) string {
	var txns []*client
	commits := false
	for i := range x.config.Clients {
		c := s.clients[i].client
		commits = commits || e.commitOf(c.start) != 0
		if c.inSerialOrder(e) {
			txns = append(txns, c)
		}
	}
	switch {
	case !e.hasSerialOrder(txns, e.stateAt(ports.ComposeTimestamp(epoch, 0), 0)):
		return NoSerialOrder
	case x.config.oneCommits && !commits && s.spent == Budget{}:
		return "no transaction has committed, although there was no fault"
	}
	return ""
}

// inSerialOrder reports whether a serial order must include the client's transaction.
func (c *client) inSerialOrder(e *engine) bool {
	reader := !c.program.Pessimistic && len(c.history.writes) == 0 && !c.history.sealed
	return reader || c.succeeded() || e.commitOf(c.start) != 0
}

// hasSerialOrder reports whether the transactions can run one after the other from a state, with the results that they
// got, and leave the final data. It does not use their timestamps.
func (e *engine) hasSerialOrder(txns []*client, state map[string]string) bool {
	for i, c := range txns {
		if c.history.staleResult(state) != nil {
			continue
		}
		next := maps.Clone(state)
		for _, v := range e.versions {
			if v.start == c.start {
				v.applyTo(next)
			}
		}
		if e.hasSerialOrder(slices.Delete(slices.Clone(txns), i, i+1), next) {
			return true
		}
	}
	return len(txns) == 0 && maps.Equal(state, e.stateAt(ports.MaxTimestamp, 0))
}
