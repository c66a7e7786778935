package proptest

import (
	"errors"
	"fmt"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// swaps reports whether a call compares before it writes.
func (s *step) swaps() bool {
	return s.verb == "swap" || s.verb == "put-if-absent" || s.verb == "swap-out"
}

// writes returns what a call writes, by key.
func (j *rawJudge) writes(r *result) map[string]rawWrite {
	s := &r.step
	w := rawWrite{began: secondOf(r.began), life: seconds(s.life), repeated: s.who == "plain" && j.faults}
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
		for name := range j.keys {
			if s.verb == "batch-delete" && s.names(name.key) || s.verb == "delete-range" && s.covers(name.key) {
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

// written applies a write to the model, as far as its outcome says that it took effect, and judges its error.
func (j *rawJudge) written(r *result) string {
	writes, outcomes := j.writes(r), map[string]app.Outcome{}
	var e *app.Error
	if errors.As(r.err, &e) {
		for _, k := range e.Keys {
			outcomes[string(k.Key)] = k.Outcome
		}
	}
	for name, w := range writes {
		k := j.keys[rawName{r.step.has("lock-family"), name}]
		outcome, single := outcomes[name]
		if !single {
			outcome = app.OutcomeOf(r.err)
		}
		switch outcome {
		case app.Applied:
			k.write(w, secondOf(r.ended))
		case app.Unknown:
			w.repeated = r.step.who == "plain"
			k.attempt(w)
		case app.NotApplied:
		}
	}
	if r.err == nil {
		return ""
	}
	if batch := r.step.verb == "batch-put" || r.step.verb == "batch-delete"; batch && len(outcomes) != len(writes) {
		return fmt.Sprintf("%v; it says what became of %d keys, not %d", r.err, len(outcomes), len(writes))
	}
	// A write of an atomic view is not sent again if its answer is lost, or its region was destroyed by a merge.
	doubtful := j.faults || errors.As(r.err, &e) && e.Fault == ports.FaultRegionNotFound
	if doubtful && r.step.who == "atomic" && errors.Is(r.err, app.ErrUnavailable) && app.OutcomeOf(r.err) == app.Unknown {
		return ""
	}
	return j.failed(r)
}

// swapped judges a comparison that was answered.
func (j *rawJudge) swapped(r *result) string {
	k, w := j.key(&r.step), j.writes(r)[r.step.args[0]]
	previous := answer{value: string(r.swap.Previous), found: r.swap.Previous != nil}
	k.pass(secondOf(r.ended))
	if !k.keep(func(p *possibility) bool {
		if !p.confirmed(previous, secondOf(r.began)) || w.matches(p.cell) != r.swap.Swapped {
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
