package execute

import (
	"time"

	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/network"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// accepted is a request that has arrived at a store, and will be executed.
type accepted struct {
	server *Server
	call   *network.Call
	// duplicate: it belongs to a message that arrived twice because of a fault, and its result is dropped.
	duplicate bool
	fault     choose.Fault
	// stalled: a leader without a majority could not do it at first.
	stalled bool
	// deposed: the peer that proposed it leads no more, and its region merges.
	deposed bool
	store   *store.Store
	// incarnation is that of the store; term is that of the region if the store led it when the request arrived.
	incarnation, term uint64
	arrived           ports.Instant
	// refused is the estimated wait of a read that exceeds its busy threshold, 0 for all other requests.
	refused time.Duration
	// resume is the region bound at which a ResolveLock without keys goes on, nil before its first step.
	resume []byte
}

// kept returns a copy of a request that is executed now, to be planned again.
func (h *accepted) kept() *accepted {
	h.call.Keep()
	later := h.server.accepted.Take()
	*later = *h
	return later
}

// Happen implements [kernel.Event].
func (h *accepted) Happen() {
	srv, c := h.server, h.call
	srv.onExecute(h)
	srv.Leave(c)
	*h = accepted{}
	srv.accepted.Give(h)
}

// Drop implements [store.Request].
func (h *accepted) Drop() {
	h.call.Underway = h.call.Underway && h.duplicate
	h.server.Leave(h.call)
}
