package lock

import (
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Progress decides whether a ResolveLock request for a whole region is retried after its deadline. TiKV resolves such
// locks in batches until the attempt's execution limit, keeps the completed work, and responds that the deadline is
// exceeded (tikv: src/storage/txn/commands/resolve_lock.rs). Millions of locks take many attempts, so this response
// counts as progress. A missing response or any other region error does not. The zero value is ready to use.
type Progress struct {
	// progressed is true if a store has sent such a response since the last deadline.
	progressed bool
	// since is the time of the first extension, or 0 if there was none.
	since ports.Instant
}

// maxExtension limits the total extension for one region, because an overloaded store sends the same response without
// making progress.
const maxExtension = time.Hour

// Observe records whether an event for the request indicates progress.
func (p *Progress) Observe(ev *ports.Event) {
	if r, ok := ev.Reply.(*ports.ResolveLockReply); ok && ev.Kind == ports.EventReply && r != nil {
		f := r.Region()
		p.progressed = p.progressed || f != nil && f.Deadline
	}
}

// Extends reports whether the request, which has ended with f, gets a new deadline. If not, p is reset.
func (p *Progress) Extends(now ports.Instant, f *sm.Failure) bool {
	if p.since == 0 {
		p.since = now
	}
	if !p.progressed || f.Code != sm.FailDeadline || now.Sub(p.since) >= maxExtension {
		*p = Progress{}
		return false
	}
	p.progressed = false
	return true
}

// Fingerprint adds p to the fingerprint of its machine.
func (p *Progress) Fingerprint(h *sm.Hash) {
	h.Bool(p.progressed)
	h.Instant(p.since)
}
