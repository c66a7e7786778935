package lock

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Resolved reports that no round is in progress: Result can be read.
func (r *Resolver) Resolved() bool { return r.state == resolverResolved }

// Done implements [sm.Machine]: nothing is awaited between rounds.
func (r *Resolver) Done() bool { return r.Resolved() }

// Result returns what the last round brought.
func (r *Resolver) Result() *Result {
	if r.work == nil {
		return &Result{}
	}
	return &r.work.result
}

// ResolvedLocks returns the transactions, by their start, whose locks a read at
// Spec.CallerTS may ignore: rolled back, committed after it, or alive and bound to
// commit after it. For readers only. The list grows with every round, is emptied
// when a round has another CallerTS, and what was returned once never changes.
func (r *Resolver) ResolvedLocks() []ports.Timestamp { return slices.Clip(r.passable.list) }

// CommittedLocks returns the transactions whose locked values a read at
// Spec.CallerTS may take as committed; otherwise like [Resolver.ResolvedLocks].
func (r *Resolver) CommittedLocks() []ports.Timestamp { return slices.Clip(r.readable.list) }

// CloneInto implements [sm.Cloneable].
func (r *Resolver) CloneInto(dst *Resolver) {
	*dst = *r
	dst.passable, dst.readable = r.passable.clone(), r.readable.clone()
	if r.work != nil {
		dst.work = &work{}
		r.work.cloneInto(dst.work)
	}
}

// Fingerprint implements [sm.Machine].
func (r *Resolver) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(r.state))
	r.passable.fingerprint(h)
	r.readable.fingerprint(h)
	h.Bool(r.work != nil)
	if r.work != nil {
		r.work.fingerprint(h)
	}
}

// String implements [sm.Machine].
func (r *Resolver) String() string {
	s := "lock.Resolver " + resolverStates[r.state]
	if r.work == nil {
		return s
	}
	if r.state == resolverFetching {
		s += "; " + r.work.fetch.String()
	}
	if n := len(r.work.checks) + len(r.work.cleans); n > 0 {
		s += fmt.Sprintf("; %d queued", n)
	}
	for i := r.work.busy.Next(0); i >= 0; i = r.work.busy.Next(i + 1) {
		if w := &r.work.workers[i]; w.job.stage == needsCheck {
			s += "; " + w.check.String()
		} else {
			s += "; " + w.clean.String()
		}
	}
	return s
}
