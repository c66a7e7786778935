package route

import (
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Attempt identifies a request in flight. A parent that has abandoned a [Call] keeps the Attempt to distinguish the
// response from other events with the call's address, such as the timer of an earlier backoff. The zero value means no
// request.
type Attempt struct{ gen uint32 }

// Attempt returns the request that is in flight, if there is one.
func (c *Call) Attempt() Attempt {
	if c.state != callSending {
		return Attempt{}
	}
	return Attempt{c.waitGen}
}

// InFlight reports whether the response is still awaited.
func (a Attempt) InFlight() bool { return a.gen != 0 }

// Settle reports whether an event is the result of the request: Reply, Lost or Unsent. If so, nothing is in flight
// afterwards.
func (a *Attempt) Settle(ev *ports.Event) bool {
	result := ev.Kind == ports.EventReply || ev.Kind == ports.EventLost || ev.Kind == ports.EventUnsent
	if !result || a.gen == 0 || ev.Tok.Gen != a.gen {
		return false
	}
	a.gen = 0
	return true
}

// Fingerprint adds the attempt to h.
func (a Attempt) Fingerprint(h *sm.Hash) { h.Gen(a.gen) }
