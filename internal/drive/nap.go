package drive

import (
	"context"
	"sync"

	"github.com/tikvx/tikvx/ports"
)

// Nap is a sleep on the host's clock that another goroutine can interrupt. A Nap cannot be reused.
type Nap struct {
	mu    sync.Mutex
	woken bool
	// op is the sleeping operation. Wake posts EventCancel to op with the token tok, so that a later reuse of op ignores
	// the event.
	op  *operation
	tok ports.Tok
}

// Nap sleeps until the given time, until ctx is done, until n is woken, or until Drain or Close is called. It returns
// at once if n was already woken. It reports whether n has been woken.
func (d *Driver) Nap(ctx context.Context, n *Nap, until ports.Instant) bool {
	op := d.sleeps.Op()
	defer op.Release()
	op.Machine = sleep{until: until, nap: n}
	n.mu.Lock()
	n.op = &op.op
	n.mu.Unlock()
	op.Endable()
	_ = op.Run(ctx) // the sleep ends early if the driver is closed
	n.mu.Lock()
	defer n.mu.Unlock()
	n.op = nil
	return n.woken
}

// Wake interrupts the sleep. It does not block.
func (n *Nap) Wake() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.woken = true
	if n.op != nil && n.tok.Gen != 0 {
		n.op.Post(ports.Event{Kind: ports.EventCancel, Tok: n.tok})
	}
}

// register stores the token of the sleep and reports whether Wake was already called.
func (n *Nap) register(tok ports.Tok) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.tok = tok
	return n.woken
}
