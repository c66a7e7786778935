package network

import (
	"github.com/tikvx/tikvx/adapters/sim/kernel"
	"github.com/tikvx/tikvx/ports"
)

// timer is an event that a client has asked for.
type timer struct {
	client *Client
	tok    ports.Tok
	sink   ports.Sink
}

// arm plans a timer.
func (n *Network) arm(c *Client, at ports.Instant, tok ports.Tok, sink ports.Sink) {
	t := n.timers.Take()
	t.client, t.tok, t.sink = c, tok, sink
	n.Add(at, t)
}

// Happen implements [kernel.Event].
func (t *timer) Happen() {
	n := t.client.network
	n.Note(kernel.NoteTimer, uint64(t.client.id), uint64(t.tok.Addr), uint64(t.tok.Gen))
	if !t.client.crashed {
		n.post(t.client, t.sink, &ports.Event{Kind: ports.EventTimer, Tok: t.tok, Now: n.Now()})
	}
	*t = timer{}
	n.timers.Give(t)
}

// DropTimers drops the events of timers whose process has ended. The timers themselves stay on the agenda.
func (n *Network) DropTimers(c *Client) {
	n.Planned(func(e kernel.Event) {
		if t, ok := e.(*timer); ok && t.client == c {
			t.sink = dropped{}
		}
	})
}

// dropped is a sink that drops everything.
type dropped struct{}

// Post implements [ports.Sink].
func (dropped) Post(ports.Event) {}
