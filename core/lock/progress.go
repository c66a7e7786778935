package lock

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Progress decides whether a ResolveLock request for a whole region goes on after its deadline. A store resolves such
// locks batch by batch until the execution limit of the attempt, keeps what it has done, and answers that the deadline
// is exceeded (tikv: src/storage/txn/commands/resolve_lock.rs). Millions of locks take many attempts, so this answer
// counts as progress. No answer, or any other region error, does not. The zero value is ready.
type Progress struct {
	// made: a store has answered so since the last deadline.
	made bool
	// since is the first deadline that was extended, 0 if none was.
	since ports.Instant
}

// maxProgress bounds the extensions for one region, since an overloaded store gives the same answer without progress.
const maxProgress = time.Hour

// Observe notes the progress that an event for the request shows.
func (p *Progress) Observe(ev *ports.Event) {
	if r, ok := ev.Reply.(*ports.ResolveLockReply); ok && ev.Kind == ports.EventReply && r != nil {
		f := r.Region()
		p.made = p.made || f != nil && f.Deadline
	}
}

// Extends reports whether the request, which has ended with f, gets a new deadline. If not, p is reset.
func (p *Progress) Extends(now ports.Instant, f *sm.Failure) bool {
	if p.since == 0 {
		p.since = now
	}
	if !p.made || f.Code != sm.FailDeadline || now.Sub(p.since) >= maxProgress {
		*p = Progress{}
		return false
	}
	p.made = false
	return true
}

// Fingerprint adds p to the fingerprint of its machine.
func (p *Progress) Fingerprint(h *sm.Hash) {
	h.Bool(p.made)
	h.Instant(p.since)
}
