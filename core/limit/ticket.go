package limit

import (
	"cmp"
	"container/heap"
	"time"

	"github.com/tikvx/tikvx/ports"
	"github.com/tikvx/tikvx/ports/enum"
)

// Ticket is a [SlotClaim] with its state at a [Gate].
//
//	           a slot is free             Send
//	waiting ─────────────────▶ granted ─────────▶ idle
//	 │  ▲ Enter                 │ Withdraw
//	 │  └────── idle ◀──────────┘
//	 └──Expiry──▶ expired
type Ticket struct {
	SlotClaim
	// Expiry is when the wait ends without a slot.
	Expiry ports.Instant
	// Continues means that a store has already worked for the same caller. Such a claim never yields, since that work
	// would be lost.
	Continues bool
	// Owner belongs to the runner.
	Owner any

	state TicketState
	// yielded means that the claim waits behind the others of its rank, and shed that it will not be granted.
	yielded, shed bool
	arrival       uint64
	epoch         uint32
	// index has the positions of a waiting claim in its lane's queue and in the gate's expiries.
	index [2]int
}

// TicketState is the state of a [Ticket].
type TicketState uint8

// The states of a claim. Only a granted claim occupies a slot.
const (
	TicketIdle TicketState = iota
	TicketWaiting
	TicketGranted
	TicketExpired
)

// String implements [fmt.Stringer].
func (s TicketState) String() string {
	return enum.Name(s, "TicketState", []string{
		TicketIdle: "idle", TicketWaiting: "waiting", TicketGranted: "granted", TicketExpired: "expired",
	})
}

// State returns the claim's state.
func (c *Ticket) State() TicketState { return c.state }

func (c *Ticket) budget() time.Duration { return c.Until.Sub(c.Since) }

// hasTime reports whether the caller still waits after the given latency.
func (c *Ticket) hasTime(now ports.Instant, latency time.Duration) bool {
	return c.Until == 0 || c.Until.Sub(now) > latency
}

const ranks = 5

// rank returns the claim's class in a queue. Lower ranks go first.
func (c *Ticket) rank() int {
	switch high := c.Priority == ports.PriorityHigh; {
	case c.Urgent && high:
		return 0
	case c.Urgent:
		return 1
	case high:
		return 2
	case c.Priority == ports.PriorityLow:
		return 4
	}
	return 3
}

// precedes orders waiting claims by rank and age. Among those that have yielded, the newest has the best chance.
func (c *Ticket) precedes(d *Ticket) bool {
	switch {
	case c.rank() != d.rank():
		return c.rank() < d.rank()
	case c.yielded != d.yielded:
		return d.yielded
	}
	older := cmp.Or(cmp.Compare(c.Since, d.Since), cmp.Compare(c.arrival, d.arrival)) < 0
	return older != c.yielded
}

// The orders of a claimHeap.
const (
	byPrecedence = iota
	byExpiry
)

// claimHeap is a heap of waiting claims.
type claimHeap struct {
	order  int
	claims []*Ticket
}

// first returns the first claim, or nil.
func (h *claimHeap) first() *Ticket {
	if len(h.claims) == 0 {
		return nil
	}
	return h.claims[0]
}

func (h *claimHeap) remove(c *Ticket) {
	if heap.Remove(h, c.index[h.order]); len(h.claims) == 0 {
		h.claims = nil
	}
}

// Len implements [heap.Interface].
func (h *claimHeap) Len() int { return len(h.claims) }

// Less implements [heap.Interface].
func (h *claimHeap) Less(i, j int) bool {
	a, b := h.claims[i], h.claims[j]
	if h.order == byExpiry {
		return cmp.Or(cmp.Compare(a.Expiry, b.Expiry), cmp.Compare(a.arrival, b.arrival)) < 0
	}
	return a.precedes(b)
}

// Swap implements [heap.Interface].
func (h *claimHeap) Swap(i, j int) {
	list := h.claims
	list[i], list[j] = list[j], list[i]
	list[i].index[h.order], list[j].index[h.order] = i, j
}

// Push implements [heap.Interface].
func (h *claimHeap) Push(x any) {
	c := x.(*Ticket)
	c.index[h.order] = len(h.claims)
	h.claims = append(h.claims, c)
}

// Pop implements [heap.Interface].
func (h *claimHeap) Pop() any {
	last := len(h.claims) - 1
	c := h.claims[last]
	h.claims[last], h.claims = nil, h.claims[:last]
	return c
}
