package network

import (
	"github.com/tikvx/tikvx/adapters/sim/choose"
	"github.com/tikvx/tikvx/adapters/sim/message"
	"github.com/tikvx/tikvx/adapters/sim/script"
	"github.com/tikvx/tikvx/ports"
)

// Conclude sends the reply of an executed request, unless the call has ended.
func (n *Network) Conclude(c *Call, b *message.Reply, duplicate bool) {
	// No duplicate may take effect after a region error which proves that its request is not applied. And no transport
	// lets a store execute a request twice: TiKV's transactional commands bear that all the same. Raw writes have no
	// such protection, nor has the refusal of a prewrite that can commit its transaction.
	f := b.Reply.Region()
	once := c.Verb.Raw()
	if q, ok := c.Request.(*ports.PrewriteRequest); ok && (q.UseAsyncCommit || q.TryOnePC) {
		once = len(b.Prewrite.Errors) > 0
	}
	c.Decided = c.Decided || f == nil && once || !duplicate && f != nil && !f.MayBeApplied()
	if duplicate {
		n.Drop(b)
		return
	}
	n.answer(c, b)
}

// Seal seals a reply. If the memory of replies is not reused, the data that they refer to does not change, and no copy
// is needed.
func (n *Network) Seal(b *message.Reply) {
	if !n.shared {
		b.Seal()
	}
}

// Drop releases a reply that is not delivered.
func (n *Network) Drop(b *message.Reply) {
	if b != nil && !n.shared {
		b.Release()
	}
}

// answer sends a reply on its way back.
func (n *Network) answer(c *Call, b *message.Reply) {
	if c.Answered() {
		n.Drop(b)
		return
	}
	if n.interrupted(c.link) {
		n.Drop(b)
		n.expectSilence(c)
		return
	}
	if !n.Calm() && (n.Scripted(c, script.LoseReply) || n.Fault(choose.SiteReplyLost, choose.FaultReplyLost)) {
		n.Drop(b)
		n.Limit(c)
		return
	}
	at := max(c.link.back, n.Now()+n.travel(c.link))
	c.link.back = at
	if at > c.deadline {
		n.Limit(c)
	}
	n.schedule(c, at, stepAnswer).reply = b
}

// onAnswer posts a reply, unless the call was answered in another way.
func (n *Network) onAnswer(c *Call, b *message.Reply) {
	if c.Answered() {
		n.Drop(b)
		return
	}
	if c.Client.crashed {
		n.settle(c)
		n.Drop(b)
		return
	}
	n.replyNote(c, b)
	n.Monitor.Answered(n.attempt(c), b.Reply)
	client, sink, tok := c.Client, c.sink, c.tok
	n.settle(c)
	var ev ports.Event // a literal would be built elsewhere, and copied
	ev.Kind, ev.Tok, ev.Now, ev.Reply = ports.EventReply, tok, n.Now(), b.Reply
	switch {
	case !n.shared:
		ev.Lease = b
	case b.Expense() != ports.Expense{}:
		ev.Lease = message.Reported(b.Expense())
	}
	n.post(client, sink, &ev)
}
