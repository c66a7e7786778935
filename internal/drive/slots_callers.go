package drive

import (
	"context"
	"sync/atomic"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// servedCallers remembers the callers that a store has just served during an overload, so that their next calls
// continue that work; see [limit.Ticket].Continues. A caller is known by its context's deadline, which the calls of one
// transaction or one request handler share. A collision affects only the order of requests.
type servedCallers [1 << callerBits]atomic.Int64

const callerBits = 8

func (s *servedCallers) entry(caller int64) *atomic.Int64 {
	return &s[uint64(caller)*0x9e3779b97f4a7c15>>(64-callerBits)]
}

// identifyCaller finds out whether a new operation continues its caller's work.
func (o *operation) identifyCaller(ctx context.Context) {
	g := &o.driver.gates
	if len(g.overload.Load().windows) == 0 && o.env.Knobs.StoreLimit == 0 {
		return
	}
	if deadline, ok := ctx.Deadline(); ok {
		o.callerID = deadline.UnixNano()
		o.continues = g.served.entry(o.callerID).Load() == o.callerID
	}
}

// refreshWindows shows the current windows to the machine before it handles ev, and notes if ev has served its caller.
func (o *operation) refreshWindows(ev *ports.Event) {
	g := &o.driver.gates
	overload := g.overload.Load()
	o.env.Windows, o.env.Overloaded = overload.windows, overload.lanes
	if ev.Reply != nil && (o.env.Throttled(sm.Reads) || o.env.Throttled(sm.Writes)) && ports.FaultOf(ev.Reply) == nil {
		o.continues = true
		g.served.entry(o.callerID).Store(o.callerID)
	}
}
