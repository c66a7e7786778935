package drive

import (
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// blockedCall is a transaction's locks that have blocked the last request of a routed call.
type blockedCall struct {
	// call is the address of the routed call within its operation.
	call ports.Addr
	sm.Blocker
}

// updateBlockers records the locks that the last step has met. A reply replaces the locks that the previous reply to
// the same call has reported, because the request has either passed them or met them again.
func (o *operation) updateBlockers(ev *ports.Event) {
	o.mu.Lock()
	if ev.Kind == ports.EventReply {
		o.blocked = slices.DeleteFunc(o.blocked, func(b blockedCall) bool { return b.call == ev.Tok.Addr })
	}
	for _, b := range o.env.Blockers {
		o.blocked = append(o.blocked, blockedCall{ev.Tok.Addr, b})
	}
	o.mu.Unlock()
	clear(o.env.Blockers)
	o.env.Blockers = o.env.Blockers[:0]
}

// dropBlockers forgets the recorded locks, because no caller waits for them any more. o.mu must be held.
func (o *operation) dropBlockers() {
	clear(o.blocked)
	o.blocked = o.blocked[:0]
}

// Blockers returns the locks that running operations wait for. Their keys must not be modified.
func (d *Driver) Blockers() (list []sm.Blocker) {
	d.admit()
	for _, o := range d.registry.all() {
		o.mu.Lock()
		for i := range o.blocked {
			list = append(list, o.blocked[i].Blocker)
		}
		o.mu.Unlock()
	}
	return list
}
