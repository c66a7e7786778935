package proptest

import (
	"errors"
	"fmt"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// swaps reports whether the call is a compare-and-swap.
func (s *step) swaps() bool {
	return s.verb == "swap" || s.verb == "put-if-absent" || s.verb == "swap-out"
}

// writes returns the call's writes, by key.
func (ck *rawChecker) writes(r *result) map[string]rawWrite {
	s := &r.step
	w := rawWrite{began: secondOf(r.began), ttl: seconds(s.ttl), repeated: s.who == "plain" && ck.faults}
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
