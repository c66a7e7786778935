package network

import (
	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/message"
	"github.com/tikvx/tikvx/adapters/sim/script"
	"github.com/tikvx/tikvx/adapters/sim/store"
	"github.com/tikvx/tikvx/ports"
)

// Call is one request from its submission to its answer, and on until nothing of it is on its way any more.
//
//	submitted ──dial──▶ travelling ──▶ at the store ──▶ executed ──▶ answer travels ──▶ answered
//	    │                   │               │                             │                ▲
//	    └─ Unsent ──────────┴── Lost: by deadline, reset, crash, hang ────┴────────────────┘
type Call struct {
	id     uint64
	Client *Client
	link   *link
	// place is the call's index in the link's list, -1 once it is answered.
	place int
	// uses counts what still points here: the list, and things on the agenda.
	uses int
	// incarnation is that of the store to which the request was sent.
	incarnation uint64
	deadline    ports.Instant
	// Verb is that of the request.
	Verb ports.Verb
	// sent: bytes were handed to the wire.
	sent bool
	// Underway: the request itself, not a duplicate, is yet to be executed. Duplicates come after it, because only the
	// first execution is answered.
	Underway bool
	// Decided: duplicates have no effect any more.
	Decided bool
	// limited: the deadline is on the agenda, or the silence limit of a hung store.
	limited, silenced bool
	// step is the room for one step of the call: most have one at a time.
	step    step
	Request ports.Request
	To      ports.Endpoint
	began   ports.Instant
	tok     ports.Tok
	sink    ports.Sink
	Header  ports.Header
	// copy comes last: it is large, and little of it is used.
	copy message.Request
}

// Answered reports whether the client has an answer.
func (c *Call) Answered() bool { return c.place < 0 }

// Size returns how many bytes of keys and values the request has.
func (c *Call) Size() int { return c.copy.Size() }

// Arrival returns the instant at which the last request on the connection arrives.
func (c *Call) Arrival() ports.Instant { return c.link.there }

// Keep adds a use of a call, which [Network.Leave] ends.
func (c *Call) Keep() { c.uses++ }

// Leave ends one use of a call, which ends with the last one.
func (n *Network) Leave(c *Call) {
	c.uses--
	if c.uses == 0 && !n.shared {
		c.Client, c.link, c.sink = nil, nil, nil
		n.calls.Give(c)
	}
}

// submit begins a call.
func (n *Network) submit(
	client *Client, to ports.Endpoint, hdr *ports.Header, req ports.Request, deadline ports.Instant, tok ports.Tok,
	sink ports.Sink,
) {
	c := n.calls.Take()
	n.lastCall++
	c.id, c.Client, c.To, c.deadline, c.tok, c.sink = n.lastCall, client, to, deadline, tok, sink
	c.Request, c.Verb = c.copy.Set(req), req.Verb()
	c.copy.SetHeader(&c.Header, hdr)
	c.link = client.linkTo(to, hdr.Via.Address)
	c.place = len(c.link.calls)
	c.link.calls = append(c.link.calls, c)
	c.uses, c.incarnation, c.sent, c.limited, c.silenced = 1, 0, false, false, false
	c.Underway, c.Decided = false, false
	n.CallNote(kernel.NoteSubmit, c, uint64(c.Verb))
	c.began = n.Now()
	n.Monitor.Submitted(n.attempt(c))
	n.Server.Check(c)
	switch {
	case client.closed:
		n.giveUp(c, n.Now(), ports.EventUnsent, ports.CauseClosed)
	case deadline <= n.Now():
		n.giveUp(c, n.Now(), ports.EventUnsent, ports.CauseTimeout)
	case !c.link.open && !n.dial(c):
	default:
		n.send(c)
	}
}

// dial opens the connection for a call, or says that it stays unsent.
func (n *Network) dial(c *Call) bool {
	s := n.Stores.Listener(c.link.dialed())
	switch {
	case n.stranger(c.To.Address):
		// src/server/service/kv.rs: reject_if_cluster_id_mismatch
		n.giveUp(c, n.Now()+2*n.Travel(), ports.EventLost, ports.CauseOtherCluster)
		return false
	case s == nil || n.Fault(choose.SiteDial, choose.FaultDial):
		n.giveUp(c, n.Now()+n.Travel(), ports.EventUnsent, ports.CauseConnection)
		return false
	case s.Hung || n.Now() < c.link.blocked:
		// The kernel accepts, the process does not answer.
		n.giveUp(c, min(c.deadline, n.Now().Add(2*ports.SilenceLimit)), ports.EventUnsent, ports.CauseHung)
		return false
	}
	c.link.open = true
	c.link.there = max(c.link.there, n.Now()+2*n.Travel())
	return true
}

// send puts a request on its way.
func (n *Network) send(c *Call) {
	l := c.link
	c.sent = true
	var delay ports.Instant
	if n.Calm() {
		delay = n.travel(l)
	} else if delay = n.endanger(c); delay == ports.Never {
		n.Limit(c)
		return
	}
	at := max(l.there, n.Now()+delay)
	l.there = at
	if n.Now() < l.blocked {
		n.Silence(c)
	}
	if at > c.deadline {
		n.Limit(c)
	}
	n.schedule(c, at, stepArrive)
	c.Underway = true
	if s := n.listener(c.link); s != nil {
		c.incarnation = s.Incarnation
		if s.Hung {
			n.Silence(c)
		}
	}
}

// endanger lets faults and scripts meet a request that is sent. It returns how long the request travels, [ports.Never]
// if it is lost.
func (n *Network) endanger(c *Call) ports.Instant {
	l := c.link
	if broken := n.Choice(choose.SiteReset, 3); broken > 0 {
		// What is on its way arrives all the same, or is lost with the connection.
		n.After(n.Now()+n.Travel(), func() {
			n.Count(choose.FaultReset)
			n.reset(l, broken == 2, ports.CauseConnection)
		})
	}
	delay := n.travel(l)
	if n.Fault(choose.SiteSlow, choose.FaultSlow) {
		delay += kernel.SlowTime + kernel.SlowTime/4*ports.Instant(n.Choose(choose.SiteOutage, 8))
	}
	n.duplicate(c, n.Now()+delay)
	if n.Scripted(c, script.LoseRequest) || n.Fault(choose.SiteRequestLost, choose.FaultRequestLost) {
		return ports.Never
	}
	return delay
}

// duplicate lets a request arrive once more: soon, or long after its client has given up. Prewrites that can commit
// arrive once, as all requests do over gRPC: a client that was refused, and has rolled nothing back since nothing was
// locked, would be wrong about a transaction that the copy commits.
func (n *Network) duplicate(c *Call, at ports.Instant) {
	copies := n.Choice(choose.SiteDuplicate, 3)
	if p, ok := c.Request.(*ports.PrewriteRequest); ok && (p.TryOnePC || p.UseAsyncCommit) {
		return
	}
	switch allowed := n.Faults; {
	case copies == 1 && allowed.Has(choose.FaultDuplicate):
		at += n.Travel() * ports.Instant(1+n.Choose(choose.SiteOutage, 8))
		n.schedule(c, at, stepDuplicate).fault = choose.FaultDuplicate
	case copies == 2 && allowed.Has(choose.FaultLateDuplicate):
		at += kernel.LateTime << n.Choose(choose.SiteOutage, 7)
		n.schedule(c, at, stepDuplicate).fault = choose.FaultLateDuplicate
	}
}

// Limit puts the deadline of a call on the agenda, once it is known that its answer may come too late.
func (n *Network) Limit(c *Call) {
	if !c.limited && c.deadline != ports.Never {
		c.limited = true
		n.schedule(c, c.deadline, stepDeadline)
	}
}

// Silence plans the time at which the client gives up a store that does not answer (ports.SilenceLimit).
func (n *Network) Silence(c *Call) {
	if !c.silenced {
		c.silenced = true
		n.schedule(c, n.Now().Add(2*ports.SilenceLimit), stepSilence)
	}
}

// settle takes an answered call off its link.
func (n *Network) settle(c *Call) {
	calls := c.link.calls
	last := len(calls) - 1
	calls[c.place] = calls[last]
	calls[c.place].place = c.place
	calls[last] = nil
	c.link.calls = calls[:last]
	c.place = -1
	n.Leave(c)
}

// onArrive hands a request to its store.
func (n *Network) onArrive(arrival *step) {
	c, duplicate := arrival.call, arrival.kind == stepDuplicate
	if n.interrupted(c.link) {
		n.onInterrupted(arrival)
		return
	}
	s := n.listener(c.link)
	if s == nil || !duplicate && s.Incarnation != c.incarnation {
		c.Underway = c.Underway && duplicate
		return // lost with its connection, whose end answers the call
	}
	if s.Hung {
		n.PileUp(c, s, arrival.kept())
		return
	}
	n.CallNote(kernel.NoteArrive, c, uint64(s.ID))
	n.Server.Accept(c, s, duplicate, arrival.fault)
}

// PileUp leaves what is to happen to a request to the time when its store hangs no more.
func (n *Network) PileUp(c *Call, s *store.Store, e store.Request) {
	s.Backlog = append(s.Backlog, e)
	n.expectSilence(c)
}

// expectSilence plans the end of a call whose answer may not come.
func (n *Network) expectSilence(c *Call) {
	if !c.Answered() {
		n.Limit(c)
		n.Silence(c)
	}
}

// Calm reports whether neither a fault nor a script can meet a call.
func (n *Network) Calm() bool { return n.Faultless() && n.Rules.Empty() }

// Scripted reports whether a rule of a script applies an action to a call now, and counts the call.
func (n *Network) Scripted(c *Call, a script.Action) bool {
	return !n.Rules.Empty() && n.Rules.Strikes(a, c.Client.name, c.To.Store, c.Request)
}
