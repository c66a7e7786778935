package message

import "github.com/tikvx/tikvx/ports"

// Pool is a free list of reply buffers.
type Pool struct {
	// Owned is the value of [ports.ReplyHeader].Owned in the last reply that supports it.
	Owned bool

	free         []*Reply
	newRareReply func(ports.Verb) ports.Reply
}

// NewPool returns an empty pool. newRareReply must return an empty reply for a command that has no field in [Reply].
func NewPool(newRareReply func(ports.Verb) ports.Reply) *Pool {
	return &Pool{newRareReply: newRareReply}
}

// New returns an empty reply.
func (p *Pool) New() *Reply {
	if n := len(p.free); n > 0 {
		b := p.free[n-1]
		p.free = p.free[:n-1]
		return b
	}
	return &Reply{pool: p}
}

// nextOwned alternates between true and false, so that the client is tested with both owned and borrowed replies.
func (p *Pool) nextOwned() bool {
	p.Owned = !p.Owned
	return p.Owned
}
