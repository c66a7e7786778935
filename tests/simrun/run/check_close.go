package run

import (
	"bytes"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/adapters/sim/embed"
	"github.com/tikvx/tikvx/app"
)

// openClient is a client and its simulated process.
type openClient struct {
	db      *app.Client
	process *sim.Client
	// record holds the lines that the client has recorded for the audit.
	record *bytes.Buffer
}

// closeClients closes every client that has not crashed. Each Close must return in time, and must leave no store
// request or PD query pending.
func (r *simulation) closeClients() {
	left := 0
	for _, o := range r.opened {
		if o.process.Crashed() {
			continue
		}
		left++
		r.world.Go(o.process.Name()+".close", func(*sim.Task) {
			ctx, cancel := embed.Context(r.world, auditTime)
			defer cancel()
			if err := o.db.Close(ctx); err != nil {
				r.failf("closing %s failed: %v", o.process.Name(), err)
			}
			left--
		})
	}
	if !r.runUntil(r.world.Now().Add(2*auditTime), func() bool { return left == 0 }) && left > 0 {
		r.failf("%d clients cannot be closed", left)
	}
	// Requests that were in flight complete in later events.
	r.runUntil(r.world.Now().Add(auditTime), func() bool { return r.pending() == 0 })
	if n := r.pending(); n > 0 {
		r.failf("%d calls of closed clients have no answer", n)
	}
}

// pending returns the number of pending requests of the clients that have not crashed.
func (r *simulation) pending() int {
	n := 0
	for _, o := range r.opened {
		if !o.process.Crashed() {
			n += o.process.Pending()
		}
	}
	return n
}
