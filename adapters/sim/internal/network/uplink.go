package network

import (
	"bytes"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// Uplink is a client's connection to the whole cluster. Package simtest uses it to inject the faults that the client
// cannot hide from an application.
type Uplink struct {
	client *Client
	// OnSend, if set, decides about each request that the client is about to write to a store's connection. It must not
	// keep the request.
	OnSend func(req ports.Request, toLeader bool) Delivery
	// cuts counts the calls of Cut that Restore has not undone yet.
	cuts int
	// timersHeldUntil is the earliest time at which a timer of the client fires.
	timersHeldUntil ports.Instant
	// lateCall is the ID of the request that [CutLate] holds back, and lateArrival its postponed arrival.
	lateCall    uint64
	lateArrival *step
}

// Delivery says what happens to a request. Each value that begins with Cut includes a call of [Uplink.Cut].
type Delivery uint8

// The deliveries.
const (
	// Deliver sends the request as usual.
	Deliver Delivery = iota
	// CutApplied lets the request reach its store.
	CutApplied
	// CutLost loses the request after it was sent.
	CutLost
	// CutUnsent fails the request before it is sent.
	CutUnsent
	// CutLate holds the request back until [Uplink.DeliverLate].
	CutLate
	// RejectConflict answers a prewrite or a flush with a write conflict on its first key.
	RejectConflict
	// Lose loses the request, and keeps the connections.
	Lose
)

// String implements [fmt.Stringer].
func (d Delivery) String() string {
	return enum.Name(d, "Delivery", []string{
		Deliver: "is delivered", CutApplied: "reaches the store", CutLost: "is lost", CutUnsent: "is not sent",
		CutLate: "reaches the store late", RejectConflict: "meets a write conflict", Lose: "is lost again",
	})
}

// UplinkOf returns the uplink of a client.
func UplinkOf(c *Client) *Uplink { return &c.uplink }

// Network returns the network that the uplink leads to.
func (u *Uplink) Network() *Network { return u.client.network }

// Down reports whether the client is cut off.
func (u *Uplink) Down() bool { return u.cuts > 0 }

// Cut breaks the client's connections to all stores and to PD, and refuses new ones until the matching Restore.
// Requests that are on their way to a store still arrive.
func (u *Uplink) Cut() {
	u.cuts++
	u.client.breakConnections(ports.CauseConnection)
}

// Restore undoes one Cut.
func (u *Uplink) Restore() { u.cuts-- }

// HoldTimers postpones the client's timers until the given time, so that it does no background work.
func (u *Uplink) HoldTimers(until ports.Instant) { u.timersHeldUntil = until }

// HoldsRequest reports whether a request waits for DeliverLate. The uplink holds at most one.
func (u *Uplink) HoldsRequest() bool { return u.lateCall != 0 }

// DeliverLate lets the request that [CutLate] has held back reach its store.
func (u *Uplink) DeliverLate() {
	if n := u.Network(); u.lateArrival != nil {
		n.Printf("-- request %d of %s reaches its store late", u.lateCall, u.client.name)
		n.Add(n.Now(), u.lateArrival)
	}
	u.lateCall, u.lateArrival = 0, nil
}

// holdLate postpones the arrival of the request that [CutLate] has struck, and reports whether it has done so.
func (u *Uplink) holdLate(arrival *step) bool {
	if arrival.call.id != u.lateCall || arrival.kind != stepArrive {
		return false
	}
	u.lateArrival = arrival.clone()
	return true
}

// send sends a request as OnSend decides.
func (u *Uplink) send(c *Call) {
	n := u.Network()
	switch u.OnSend(c.Request, n.goesToLeader(c)) {
	case Deliver:
		n.send(c)
		return
	case RejectConflict:
		n.rejectPrewrite(c)
		return
	case Lose:
		c.sent = true
		n.Limit(c)
		return
	case CutApplied:
		n.send(c)
	case CutLate:
		n.send(c)
		u.lateCall, c.delayedUntil = c.id, n.Now().Add(maxDuplicateWait)
	case CutLost:
		c.sent = true
	case CutUnsent:
	}
	u.Cut()
}

// goesToLeader reports whether a request is addressed to its region's leader.
func (n *Network) goesToLeader(c *Call) bool {
	r := n.PD.Regions.Find(c.Header.Region.ID)
	if r == nil {
		return false
	}
	leader, ok := r.Peer(r.Leader)
	return ok && leader.Store == c.To.Store
}

// rejectPrewrite answers a prewrite or a flush with a write conflict, and does not execute it.
func (n *Network) rejectPrewrite(c *Call) {
	b, start := n.Replies.New(), ports.TxnOf(c.Request)
	b.Header(c.Verb)
	conflict := ports.KeyError{
		Kind: ports.KeyWriteConflict, StartTS: start, ConflictTS: start, ConflictCommitTS: start + 1,
	}
	switch r := c.Request.(type) {
	case *ports.PrewriteRequest:
		conflict.Key, conflict.Primary = r.Mutations[0].Key, r.Primary
		b.Prewrite.Errors = append(b.Prewrite.Errors, conflict)
	case *ports.FlushRequest:
		conflict.Key, conflict.Primary = bytes.Clone(r.Mutations[0].Key), bytes.Clone(r.Primary)
		b.Reply.(*ports.FlushReply).Errors = []ports.KeyError{conflict}
	}
	n.Seal(b)
	c.sent = true
	n.schedule(c, n.Now()+2*n.Travel(), stepReply).reply = b
}
