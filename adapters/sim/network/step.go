package network

import (
	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/message"
	"github.com/tikvx/tikvx/ports"
)

// step is the next thing that happens to a call on its way. Only the fields that its kind needs are set.
type step struct {
	network *Network
	call    *Call
	kind    stepKind
	event   ports.EventKind
	cause   ports.CauseKind
	// fault is the reason for a duplicate.
	fault choose.Fault
	reply *message.Reply
}

type stepKind uint8

const (
	// A request arrives at a store, its answer at the client.
	stepArrive stepKind = iota
	stepDuplicate
	stepAnswer
	// A call that has no answer by its deadline, or by the silence limit of a hung store, is given up.
	stepDeadline
	stepSilence
	stepGiveUp
)

// schedule plans a step of a call. It is filled in before the next call of schedule.
func (n *Network) schedule(c *Call, at ports.Instant, kind stepKind) *step {
	c.uses++
	h := &c.step
	if h.call != nil {
		h = n.steps.Take()
	}
	h.network, h.call, h.kind = n, c, kind
	n.Add(at, h)
	return h
}

// kept returns a copy of a step that happens now, to be planned again.
func (h *step) kept() *step {
	h.call.uses++
	later := h.network.steps.Take()
	*later = *h
	return later
}

// Happen implements [kernel.Event].
func (h *step) Happen() {
	n, c := h.network, h.call
	switch h.kind {
	case stepArrive, stepDuplicate:
		n.onArrive(h)
	case stepAnswer:
		n.onAnswer(c, h.reply)
	case stepDeadline:
		n.onGiveUp(c, ports.EventLost, ports.CauseTimeout)
	case stepSilence:
		n.onSilence(c)
	case stepGiveUp:
		n.onGiveUp(c, h.event, h.cause)
	}
	n.Leave(c)
	*h = step{}
	if h != &c.step {
		n.steps.Give(h)
	}
}

// Drop implements [store.Request].
func (h *step) Drop() {
	h.call.Underway = h.call.Underway && h.kind == stepDuplicate
	h.network.Leave(h.call)
}
