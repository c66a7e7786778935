package network

import (
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/adapters/sim/message"
)

// CallNote records an event of a call in the hash and the trace.
func (n *Network) CallNote(note kernel.Note, c *Call, detail uint64) {
	n.Note(note, c.id, uint64(c.Client.id), detail)
	if n.Trace != nil {
		n.traceCall(note, c, detail)
	}
}

func (n *Network) traceCall(note kernel.Note, c *Call, detail uint64) {
	switch note {
	case kernel.NoteSubmit:
		n.Printf("%s → %d %s", c.Client.name, c.id, message.Describe(c.To.Store, &c.Header, c.Request))
	case kernel.NoteArrive:
		n.Printf("      s%d takes %d", c.To.Store, c.id)
	case kernel.NoteExecute:
		n.Printf("      s%d executes %d", detail, c.id)
	case kernel.NoteWait:
		n.Printf("      s%d lets %d wait for a lock", detail, c.id)
	case kernel.NoteLost:
		n.Printf("%s ← %d Lost", c.Client.name, c.id)
	case kernel.NoteUnsent:
		n.Printf("%s ← %d Unsent", c.Client.name, c.id)
	default:
	}
}

// noteReply records a reply and its content in the hash and the trace.
func (n *Network) noteReply(c *Call, b *message.Reply) {
	n.Note(kernel.NoteReply, c.id, uint64(c.Client.id), 0)
	message.Hash(n.Hash(), b.Reply)
	if n.Trace != nil {
		n.Printf("%s ← %d %s", c.Client.name, c.id, message.DescribeReply(b.Reply))
	}
}
