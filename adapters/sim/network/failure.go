package network

import (
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/ports"
)

// giveUp answers a call without a reply at an instant.
func (n *Network) giveUp(c *Call, at ports.Instant, event ports.EventKind, cause ports.CauseKind) {
	h := n.schedule(c, at, stepGiveUp)
	h.event, h.cause = event, cause
}

// onGiveUp posts that a call has no answer, unless it has one by now.
func (n *Network) onGiveUp(c *Call, event ports.EventKind, cause ports.CauseKind) {
	if c.Answered() {
		return
	}
	if event == ports.EventUnsent {
		n.CallNote(kernel.NoteUnsent, c, uint64(cause))
	} else {
		n.CallNote(kernel.NoteLost, c, uint64(cause))
		n.Doubt(c)
	}
	client, sink, tok := c.Client, c.sink, c.tok
	dead := c.Client.crashed
	if !dead {
		n.Monitor.Unanswered(n.attempt(c), cause)
	}
	n.settle(c)
	if !dead {
		n.post(client, sink, &ports.Event{Kind: event, Tok: tok, Now: n.Now(), Cause: causeOf(cause)})
	}
}

// onSilence gives a hung store up: everything in flight there is Lost. That the caller has given up changes nothing,
// unless something has come on the connection since the call began.
func (n *Network) onSilence(c *Call) {
	if l := c.link; n.silent(l) && l.open && (!c.Answered() || l.back <= c.began || n.Now() < l.blocked) {
		l.back = max(l.back, n.Now())
		n.reset(l, true, ports.CauseHung)
	}
}

// reset breaks a connection: everything in flight on it is Lost, and what waits for it Unsent. When arrives is false,
// what has not reached the store does not.
func (n *Network) reset(l *link, arrives bool, cause ports.CauseKind) {
	l.open = false
	for _, c := range l.calls {
		if !arrives {
			c.incarnation = 0
		}
		if c.sent {
			n.giveUp(c, n.Now(), ports.EventLost, cause)
		} else {
			n.giveUp(c, n.Now(), ports.EventUnsent, cause)
		}
	}
}

// Break resets the connections of all clients to an address, at which no process answers any more.
func (n *Network) Break(address string) {
	for _, c := range n.Clients {
		for _, l := range c.links {
			if l.uses(address) {
				n.reset(l, false, ports.CauseConnection)
			}
		}
	}
}

// CauseText says why there is no answer.
func CauseText(kind ports.CauseKind) string { return causeTexts[kind] }

// causeTexts say why there is no answer.
var causeTexts = [...]string{
	ports.CauseNone: "", ports.CauseTimeout: "no answer in time", ports.CauseConnection: "connection refused or broken",
	ports.CauseClosed: "closed", ports.CauseMalformed: "malformed", ports.CauseRejected: "rejected",
	ports.CauseNotFound: "unknown to PD", ports.CauseHung: "no sign of life",
	ports.CauseUnimplemented: "not implemented", ports.CauseOtherCluster: "a store of another cluster",
}

func causeOf(kind ports.CauseKind) ports.Cause {
	return ports.Cause{Kind: kind, Text: causeTexts[kind]}
}
