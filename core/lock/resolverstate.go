package lock

import (
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Resolved reports whether no round is in progress, so that Result can be read.
func (r *Resolver) Resolved() bool { return r.state == resolverResolved }

// Done implements [sm.Machine]: nothing is awaited between rounds.
func (r *Resolver) Done() bool { return r.Resolved() }

// Result returns the result of the last round.
func (r *Resolver) Result() *Result {
	if r.pool == nil {
		return &Result{}
	}
	return &r.pool.result
}

// ResolvedLocks returns the start timestamps of the transactions whose locks a read at Spec.CallerTS may ignore. They
// were rolled back, committed after CallerTS, or had their min_commit_ts pushed above it. Only readers use the list. It
// grows with each round and is reset when CallerTS changes. A returned slice is never modified.
func (r *Resolver) ResolvedLocks() []ports.Timestamp { return slices.Clip(r.resolved.list) }

// CommittedLocks returns the transactions whose locked values a read at
// Spec.CallerTS may take as committed; otherwise like [Resolver.ResolvedLocks].
func (r *Resolver) CommittedLocks() []ports.Timestamp { return slices.Clip(r.committed.list) }

// CloneInto implements [sm.Cloneable].
func (r *Resolver) CloneInto(dst *Resolver) {
	*dst = *r
	dst.resolved, dst.committed = r.resolved.clone(), r.committed.clone()
	if r.pool != nil {
		dst.pool = &workerPool{}
		r.pool.cloneInto(dst.pool)
	}
}

// Fingerprint implements [sm.Machine].
func (r *Resolver) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(r.state))
	r.resolved.fingerprint(h)
	r.committed.fingerprint(h)
	h.Bool(r.pool != nil)
	if r.pool != nil {
		r.pool.fingerprint(h)
	}
}

// String implements [sm.Machine].
func (r *Resolver) String() string {
	s := "lock.Resolver " + resolverStates[r.state]
	if r.pool == nil {
		return s
	}
	if r.state == resolverFetching {
		s += "; " + r.pool.fetch.String()
	}
	if n := len(r.pool.checks) + len(r.pool.removals); n > 0 {
		s += fmt.Sprintf("; %d queued", n)
	}
	for i := r.pool.busy.Next(0); i >= 0; i = r.pool.busy.Next(i + 1) {
		if w := &r.pool.workers[i]; w.job.stage == needsCheck {
			s += "; " + w.check.String()
		} else {
			s += "; " + w.removal.String()
		}
	}
	return s
}
