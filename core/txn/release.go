package txn

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Release is the root machine that unlocks the keys of a pessimistic transaction that ends without a commit. The caller
// is answered when that is done, at its deadline or at a cancel; the machine goes on then. Not safe for concurrent use.
type Release struct {
	sweep    sweep
	params   ReleaseParams
	answered bool
	// alarm is the generation of the timer for the deadline.
	alarm uint32
}

// ReleaseParams say which keys are unlocked.
type ReleaseParams struct {
	StartTS ports.Timestamp
	Began   ports.Instant
	// Keys are sorted and distinct, their memory is borrowed until the machine is Done.
	Keys [][]byte `fp:"shared"`
	// ForUpdateTS is the greatest timestamp at which one of them was locked.
	ForUpdateTS ports.Timestamp
	// Deadline is when the caller is answered at the latest.
	Deadline   ports.Instant
	Attributes ports.Attributes
}

// Init prepares the machine; EventStart begins it.
func (r *Release) Init(p ReleaseParams) { *r = Release{params: p} }

// Done implements [sm.Machine].
func (r *Release) Done() bool { return r.sweep.Done() }

// Trouble returns why keys may still be locked; nil if none are. Their locks expire.
func (r *Release) Trouble() *sm.Failure {
	return r.sweep.failure.OrNil()
}

// Step implements [sm.Machine].
func (r *Release) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch {
	case r.Done():
		return
	case ev.Kind == ports.EventCancel:
		r.answer(out)
		return
	case ev.Kind == ports.EventStart:
		p := &r.params
		t := terms{start: p.StartTS, began: p.Began, attributes: p.Attributes}
		env.Enter(hopSweep)
		r.sweep.release(env, ev.Now, &t, p.Keys, p.ForUpdateTS, out)
		env.Leave()
		if !r.Done() {
			tok := env.Token()
			r.alarm = tok.Gen
			out.Arm(tok, p.Deadline, "release")
		}
	case ev.Kind == ports.EventTimer && ev.Tok.Gen == r.alarm:
		r.answer(out)
	case env.Hop(ev) == hopSweep:
		env.Enter(hopSweep)
		r.sweep.Step(env, ev, out)
		env.Leave()
	}
	if r.Done() {
		r.answer(out)
	}
}

func (r *Release) answer(out *sm.Effects) {
	if !r.answered {
		r.answered = true
		out.Answer()
	}
}

// CloneInto implements [sm.Cloneable].
func (r *Release) CloneInto(dst *Release) {
	sweep := dst.sweep
	r.sweep.CloneInto(&sweep)
	*dst = *r
	dst.sweep = sweep
}

// Fingerprint implements [sm.Machine].
func (r *Release) Fingerprint(h *sm.Hash) {
	r.sweep.Fingerprint(h)
	p := &r.params
	h.TS(p.StartTS)
	h.Instant(p.Began)
	h.Keys(p.Keys)
	h.TS(p.ForUpdateTS)
	h.Instant(p.Deadline)
	h.Attributes(&p.Attributes)
	h.Bool(r.answered)
	h.Gen(r.alarm)
}

// String implements [sm.Machine].
func (r *Release) String() string { return "txn.Release: " + r.sweep.String() }
