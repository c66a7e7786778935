package network

import "github.com/tikvx/tikvx/ports"

// Tracked is a request whose arrival package simtest can take over from the network.
type Tracked struct {
	call *Call
	// incarnation is that of the store when the request was submitted.
	incarnation uint64
}

// Track returns the unanswered request that has just been submitted with a sink, or nil if it was not sent.
func (u *Uplink) Track(sink ports.Sink) *Tracked {
	c := u.Network().newestCall
	if c == nil || c.sink != sink || !c.sent {
		return nil
	}
	s := u.Network().listener(c.link)
	if s == nil {
		return nil
	}
	c.Keep()
	return &Tracked{c, s.Incarnation}
}

// Request returns the network's copy of the request.
func (t *Tracked) Request() ports.Request { return t.call.Request }

// Arrived reports whether the request has reached its store.
func (t *Tracked) Arrived() bool { return t.call.arrived }

// Withhold keeps a request that has not arrived from its store until Deliver. It reports whether the request was lost,
// and not just delayed.
func (t *Tracked) Withhold() (lost bool) {
	c := t.call
	lost = !c.Underway
	c.withheld, c.Underway = true, false
	return lost
}

// Deliver lets a withheld request reach its store, unless that has restarted.
func (t *Tracked) Deliver() {
	c, n := t.call, t.call.Client.network
	n.Printf("-- request %d of %s reaches its store late", c.id, c.Client.name)
	c.incarnation, c.Underway = t.incarnation, true
	n.schedule(c, n.Now(), stepLate)
}
