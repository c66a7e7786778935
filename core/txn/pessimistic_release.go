package txn

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Release is the root state machine that removes the pessimistic locks of a transaction that ends without a commit.
//
//	idle ──Start──▶ working ──every batch is done──▶ finished
//
// The caller is unblocked when the machine finishes, at the deadline, or when it cancels. In the last two cases the
// machine continues in the background. Not safe for concurrent use.
type Release struct {
	finisher keyFinisher
	params   ReleaseParams
	answered bool
	// deadlineTimer is the generation of the timer for Deadline.
	deadlineTimer uint32
}

// ReleaseParams say which keys are unlocked.
type ReleaseParams struct {
	StartTS ports.Timestamp
	Began   ports.Instant
	// Keys are sorted and distinct, their memory is borrowed until the machine is Done.
	Keys [][]byte `fp:"shared"`
	// ForUpdateTS is the highest for_update_ts of the keys' locks.
	ForUpdateTS ports.Timestamp
	// Deadline is the latest instant at which the caller is unblocked.
	Deadline   ports.Instant
	Attributes ports.Attributes
}

// Init prepares the machine; EventStart begins it.
func (r *Release) Init(p ReleaseParams) {
	*r = Release{}
	r.params = p
}

// Done implements [sm.Machine].
func (r *Release) Done() bool { return r.finisher.Done() }

// Trouble returns the reason why keys may still be locked, or nil if none are. Such locks expire with their TTL.
func (r *Release) Trouble() *sm.Failure {
	return r.finisher.failure.OrNil()
}

// LateRelease reports whether a request to release the keys may still arrive at a store.
func (r *Release) LateRelease() bool { return r.finisher.lateRelease }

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
		t := commonParams{startTS: p.StartTS, startedAt: p.Began, attributes: p.Attributes}
		env.Enter(hopFinisher)
		r.finisher.release(env, ev.Now, &t, p.Keys, p.ForUpdateTS, out)
		env.Leave()
		if !r.Done() {
			tok := env.Token()
			r.deadlineTimer = tok.Gen
			out.Arm(tok, p.Deadline, "release")
		}
	case ev.Kind == ports.EventTimer && ev.Tok.Gen == r.deadlineTimer:
		r.answer(out)
	case env.Hop(ev) == hopFinisher:
		env.Enter(hopFinisher)
		r.finisher.Step(env, ev, out)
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
	finisher := dst.finisher
	r.finisher.CloneInto(&finisher)
	*dst = *r
	dst.finisher = finisher
}

// Fingerprint implements [sm.Machine].
func (r *Release) Fingerprint(h *sm.Hash) {
	r.finisher.Fingerprint(h)
	p := &r.params
	h.TS(p.StartTS)
	h.Instant(p.Began)
	h.Keys(p.Keys)
	h.TS(p.ForUpdateTS)
	h.Instant(p.Deadline)
	h.Attributes(&p.Attributes)
	h.Bool(r.answered)
	h.Gen(r.deadlineTimer)
}

// String implements [sm.Machine].
func (r *Release) String() string { return "txn.Release: " + r.finisher.String() }
