package proptest

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// rawChecker compares the results of calls on raw keys with the keys' possible states. A write that may have been
// applied can take effect at any later time.
type rawChecker struct {
	// faults is set if messages can be lost or delayed. A plain view then resends writes, and a duplicate can be applied
	// after later writes to the key.
	faults bool
	// tikv85 is set if the stores cannot compare and delete.
	tikv85 bool
	// errors is set if stores fail some commands with an error string. The calls return that error.
	errors bool
	keys   map[rawName]*rawKey
}

// rawName identifies a raw key. family is set for the lock column family.
type rawName struct {
	family bool
	key    string
}

// checkRawResults returns one line for each call on raw keys that returned a wrong result.
func checkRawResults(s *script, p *player) []string {
	ck := &rawChecker{faults: s.hasFaults(), errors: s.setup.faults.Has(sim.FaultRawError), keys: map[rawName]*rawKey{}}
	ck.tikv85 = s.setup.tikv85
	for _, k := range keysOf(p) {
		ck.keys[rawName{false, k}], ck.keys[rawName{true, k}] = newRawKey(), newRawKey()
	}
	var wrong []string
	for i := range p.results {
		r := &p.results[i]
		if w := ck.checkCall(r); w != "" {
			wrong = append(wrong, fmt.Sprintf("call %d, %s: %s", i+1, r.step, w))
		}
	}
	return wrong
}

// checkCall checks a call. It returns a description of the violation, or "" if the result is correct.
func (ck *rawChecker) checkCall(r *result) string {
	s := &r.step
	if s.has("lock-family") && !s.isRawRead() {
		if errors.Is(r.err, app.ErrMisuse) && app.OutcomeOf(r.err) == app.NotApplied {
			return ""
		}
		if len(ck.writes(r)) > 0 && app.OutcomeOf(r.err) != app.NotApplied {
			return fmt.Sprintf("a write to the column family lock returned %v", r.err)
		}
	}
	if ck.tikv85 && s.verb == "swap-out" {
		if app.OutcomeOf(r.err) != app.NotApplied {
			return fmt.Sprintf("TiKV 8.5 cannot compare and delete, and the call returned %v", r.err)
		} else if errors.Is(r.err, app.ErrUnsupported) {
			return ""
		}
	}
	if r.err != nil && !isDocumentedError(r.err) {
		return fmt.Sprintf("an error that no call may return: %v", r.err)
	}
	if late := r.checkDeadline(); late != "" || s.who == "cluster" {
		return late
	}
	if s.verb == "scan" || s.verb == "delete-range" {
		switch misuse := errors.Is(r.err, app.ErrMisuse); {
		case s.invalidRange() != misuse:
			return fmt.Sprintf("%v; the range is invalid: %v", r.err, s.invalidRange())
		case misuse:
			return ""
		}
	}
	switch s.verb {
	case "get", "batch-get", "scan":
		return ck.checkRead(r)
	case "ttl":
		return ck.checkTTL(r)
	}
	if s.isSwap() && r.err == nil {
		return ck.checkSwap(r)
	}
	return ck.checkWrite(r)
}

// checkError checks the error of a call.
func (ck *rawChecker) checkError(r *result) string {
	if ck.errors && errors.Is(r.err, app.ErrRejected) {
		return ""
	}
	return r.checkError()
}

// checkRead checks a read's result for each key that the read covered.
func (ck *rawChecker) checkRead(r *result) string {
	s := &r.step
	failed := r.err != nil && !errors.Is(r.err, app.ErrNotFound)
	if failed {
		if wrong := ck.checkError(r); wrong != "" || s.verb != "scan" {
			return wrong
		}
	}
	if s.limit > 0 && r.received > s.limit {
		return fmt.Sprintf("%d pairs were read for a limit of %d", r.received, s.limit)
	}
	for _, kv := range r.pairs {
		if kv.Value == nil && !s.has("keys-only") {
			return fmt.Sprintf("%q is there, and its value is nil", kv.Key)
		}
	}
	if !r.ordered() {
		return fmt.Sprintf("%s is too much, or in a wrong order", formatPairs(r.pairs))
	}
	answers := map[string]observation{}
	for _, kv := range r.pairs {
		blind := s.has("keys-only") && len(kv.Value) == 0
		answers[string(kv.Key)] = observation{value: string(kv.Value), found: true, keyOnly: blind}
	}
	whole := !failed && (s.limit == 0 || len(r.pairs) < s.limit)
	for name, k := range ck.keys {
		if name.family != s.has("lock-family") || !r.coversKey(name.key, whole) {
			continue
		}
		if a := answers[name.key]; !k.observe(a, secondOf(r.began), secondOf(r.ended)) {
			return fmt.Sprintf("%q is %s, not %s", name.key, a, k)
		}
	}
	return ""
}

// ordered reports whether a read returned only requested keys, in key order and within its limit.
func (r *result) ordered() bool {
	for i, kv := range r.pairs {
		if !r.coversKey(string(kv.Key), true) {
			return false
		}
		if i > 0 && bytes.Compare(r.pairs[i-1].Key, kv.Key) >= 0 != r.step.has("reverse") {
			return false
		}
	}
	return r.step.limit == 0 || len(r.pairs) <= r.step.limit
}

// coversKey reports whether a read covered k. An incomplete scan covers only the keys up to its last pair.
func (r *result) coversKey(k string, whole bool) bool {
	s := &r.step
	switch {
	case s.verb != "scan":
		return s.hasArg(k)
	case whole || !s.covers(k):
		return s.covers(k)
	case len(r.pairs) == 0:
		return false
	case s.has("reverse"):
		return k >= string(r.pairs[len(r.pairs)-1].Key)
	}
	return k <= string(r.pairs[len(r.pairs)-1].Key)
}

// key returns the model of a single-key step's key.
func (ck *rawChecker) key(s *step) *rawKey { return ck.keys[rawName{s.has("lock-family"), s.args[0]}] }

// checkTTL checks the remaining TTL that a call returned.
func (ck *rawChecker) checkTTL(r *result) string {
	absent := errors.Is(r.err, app.ErrNotFound)
	if r.err != nil && !absent {
		return ck.checkError(r)
	}
	k, began, ended := ck.key(&r.step), secondOf(r.began), secondOf(r.ended)
	left := storedSeconds(r.ttl)
	k.advance(ended)
	if !k.filter(func(p *possibleState) bool {
		if absent || !p.found || r.ttl == 0 {
			return absent != p.found && (absent || p.max == never)
		}
		p.min, p.max = max(p.min, began+left), min(p.max, ended+left)
		return p.min <= p.max
	}) {
		return fmt.Sprintf("%s (%v) for %s", r.ttl, r.err, k)
	}
	return ""
}

// isRawRead reports whether the call only reads.
func (s *step) isRawRead() bool {
	return s.verb == "get" || s.verb == "batch-get" || s.verb == "scan" || s.verb == "ttl"
}

// isSwap reports whether the call is a compare-and-swap.
func (s *step) isSwap() bool {
	return s.verb == "swap" || s.verb == "put-if-absent" || s.verb == "swap-out"
}

// writes returns the call's writes, by key.
func (ck *rawChecker) writes(r *result) map[string]rawWrite {
	s := &r.step
	w := rawWrite{began: secondOf(r.began), ttl: storedSeconds(s.ttl), repeated: s.who == "plain" && ck.faults}
	writes := map[string]rawWrite{}
	switch s.verb {
	case "put", "put-if-absent":
		w.value, w.compares, w.absent = s.args[1], s.verb == "put-if-absent", true
	case "swap":
		w.compares, w.old, w.value = true, s.args[1], s.args[2]
	case "swap-out":
		w.compares, w.old, w.deleted = true, s.args[1], true
	case "batch-put":
		for _, kv := range s.batch() {
			w.value = string(kv.Value)
			writes[string(kv.Key)] = w
		}
		return writes
	case "batch-delete", "delete-range":
		w.deleted = true
		for name := range ck.keys {
			if s.verb == "batch-delete" && s.hasArg(name.key) || s.verb == "delete-range" && s.covers(name.key) {
				writes[name.key] = w
			}
		}
		return writes
	default:
		w.deleted = true
	}
	writes[s.args[0]] = w
	return writes
}

// checkWrite applies a write to the model according to each key's outcome, and checks the call's error.
func (ck *rawChecker) checkWrite(r *result) string {
	writes, outcomes := ck.writes(r), map[string]app.Outcome{}
	var e *app.Error
	if errors.As(r.err, &e) {
		for _, k := range e.Keys {
			outcomes[string(k.Key)] = k.Outcome
		}
	}
	for name, w := range writes {
		k := ck.keys[rawName{r.step.has("lock-family"), name}]
		outcome, single := outcomes[name]
		if !single {
			outcome = app.OutcomeOf(r.err)
		}
		switch outcome {
		case app.Applied:
			k.write(w, secondOf(r.ended))
		case app.Unknown:
			w.repeated = r.step.who == "plain"
			k.addPending(w)
		case app.NotApplied:
		}
	}
	if r.err == nil {
		return ""
	}
	if batch := r.step.verb == "batch-put" || r.step.verb == "batch-delete"; batch && len(outcomes) != len(writes) {
		return fmt.Sprintf("%v; it says what became of %d keys, not %d", r.err, len(outcomes), len(writes))
	}
	// An atomic view does not resend a write if the response is lost or a merge destroyed the region.
	noResend := ck.faults || errors.As(r.err, &e) && e.Fault == ports.FaultRegionNotFound
	if noResend && r.step.who == "atomic" && errors.Is(r.err, app.ErrUnavailable) && app.OutcomeOf(r.err) == app.Unknown {
		return ""
	}
	return ck.checkError(r)
}

// checkSwap checks a compare-and-swap that returned without an error.
func (ck *rawChecker) checkSwap(r *result) string {
	k, w := ck.key(&r.step), ck.writes(r)[r.step.args[0]]
	previous := observation{value: string(r.swap.Previous), found: r.swap.Previous != nil}
	k.advance(secondOf(r.ended))
	if !k.filter(func(p *possibleState) bool {
		if !p.consistentWith(previous, secondOf(r.began)) || w.matches(p.cell) != r.swap.Swapped {
			return false
		}
		if r.swap.Swapped {
			p.cell = w.cell(secondOf(r.ended))
		}
		return true
	}) {
		return fmt.Sprintf("found %s, swapped: %v; it was %s", previous, r.swap.Swapped, k)
	}
	return ""
}
