package drive

import (
	"cmp"
	"container/heap"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// storeSlots limits the requests in flight to each store; see [limit.SlotClaim]. A slot is the room for one request
// under that limit, and a claim is one call's wait for a slot. A claim passes through these states:
//
//	           a slot is free             the step sends
//	waiting ─────────────────▶ granted ─────────────────▶ sent ──result──▶ (ended)
//	 │  ▲ resume                │ │ the step sends nothing
//	 │  └─── suspended ◀────────┘ └──────────────────────────────────────▶ (ended)
//	 └──deadline──▶ expired
//
// Granted and sent claims occupy a slot. A store has waiting claims only while all its slots are occupied. Safe for
// concurrent use. Events are posted and timers are armed only after mu is released.
type storeSlots struct {
	limit  int
	timers ports.Timers

	mu sync.Mutex
	// occupied and queues have no entries for stores without such claims.
	occupied map[ports.StoreID]int
	queues   map[ports.StoreID]*claimQueue
	// answeredAt maps each store with occupied slots to the time when a reply last freed a slot for a waiting claim.
	answeredAt map[ports.StoreID]ports.Instant
	// sent has the store of each request that occupies a slot.
	sent map[sentRequest]ports.StoreID
	// arrivals counts the claims.
	arrivals uint64
	// alarm is the time of the earliest armed timer, or 0 if none is armed.
	alarm ports.Instant
}

// sentRequest identifies a request in flight, also after its operation has ended.
type sentRequest struct {
	op  *operation
	gen uint32
}

// slotClaim is an operation's claim for a slot. storeSlots.mu guards state, arrival and index.
type slotClaim struct {
	op       *operation
	tok      ports.Tok
	store    ports.StoreID
	priority ports.Priority
	// since is when the call made its first claim.
	since, deadline ports.Instant

	state   claimState
	arrival uint64
	// index is the position of a waiting claim in its queue.
	index int
}

type claimState uint8

const (
	// claimSuspended claims neither wait nor occupy a slot. New claims begin in this state, and all claims end in it.
	claimSuspended claimState = iota
	claimWaiting
	claimGranted
	claimExpired
)

// minExpiryInterval is the minimum time between two searches for expired claims.
const minExpiryInterval = 5 * time.Millisecond

func newStoreSlots(limit int, timers ports.Timers) *storeSlots {
	return &storeSlots{
		limit: limit, timers: timers, occupied: map[ports.StoreID]int{}, queues: map[ports.StoreID]*claimQueue{},
		answeredAt: map[ports.StoreID]ports.Instant{}, sent: map[sentRequest]ports.StoreID{},
	}
}

// enter grants a suspended claim or makes it wait, and reports whether it waits. A claim that has entered before keeps
// its place in the order.
func (s *storeSlots) enter(c *slotClaim) (waits bool) {
	s.mu.Lock()
	if c.state != claimSuspended {
		s.mu.Unlock()
		return false
	}
	if c.arrival == 0 {
		s.arrivals++
		c.arrival = s.arrivals
	}
	if s.occupied[c.store] < s.limit {
		s.occupied[c.store]++
		c.state = claimGranted
		s.mu.Unlock()
		c.notify()
		return false
	}
	if s.queues[c.store] == nil {
		s.queues[c.store] = new(claimQueue)
	}
	c.state = claimWaiting
	heap.Push(s.queues[c.store], c)
	arm := s.setAlarm(c.deadline)
	s.mu.Unlock()
	if arm {
		s.timers.Arm(c.deadline, ports.Tok{}, s)
	}
	return true
}

// suspend stops a call's wait for the store limit, or gives back the slot that it was granted.
func (s *storeSlots) suspend(c *slotClaim) {
	var next *slotClaim
	s.mu.Lock()
	switch c.state {
	case claimWaiting:
		s.dequeue(c, claimSuspended)
	case claimGranted:
		c.state, next = claimSuspended, s.free(c.store)
	case claimSuspended, claimExpired:
	}
	s.mu.Unlock()
	next.notify()
}

func (s *storeSlots) stateOf(c *slotClaim) claimState {
	s.mu.Lock()
	defer s.mu.Unlock()
	return c.state
}

// expiryCause returns the cause of failure for a claim that has reached its deadline: CauseRejected if the store is
// busy but still replies, and CauseTimeout otherwise; see [limit.SlotClaim].
func (s *storeSlots) expiryCause(store ports.StoreID, now ports.Instant) ports.Cause {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at, ok := s.answeredAt[store]; ok && now.Sub(at) < ports.SilenceLimit {
		return ports.Cause{Kind: ports.CauseRejected}
	}
	return ports.Cause{Kind: ports.CauseTimeout}
}

// occupy passes the slot of a granted claim on to a request that is about to be submitted.
func (s *storeSlots) occupy(c *slotClaim, request ports.Tok) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.state, s.sent[sentRequest{c.op, request.Gen}] = claimSuspended, c.store
}

// onResult frees the slot of a request, if the request has one.
func (s *storeSlots) onResult(op *operation, request ports.Tok, result ports.EventKind, now ports.Instant) {
	var next *slotClaim
	key := sentRequest{op, request.Gen}
	s.mu.Lock()
	if store, ok := s.sent[key]; ok {
		delete(s.sent, key)
		if result == ports.EventReply && s.queues[store] != nil {
			s.answeredAt[store] = now
		}
		next = s.free(store)
	}
	s.mu.Unlock()
	next.notify()
}

// free grants an occupied slot to the store's first waiting claim and returns that claim, or nil if none waits. s.mu
// must be held.
func (s *storeSlots) free(store ports.StoreID) *slotClaim {
	if q := s.queues[store]; q != nil {
		first := (*q)[0]
		s.dequeue(first, claimGranted)
		return first
	}
	s.occupied[store]--
	if s.occupied[store] == 0 {
		delete(s.occupied, store)
		delete(s.answeredAt, store)
	}
	return nil
}

// dequeue moves a waiting claim to another state. s.mu must be held.
func (s *storeSlots) dequeue(c *slotClaim, to claimState) {
	q := s.queues[c.store]
	heap.Remove(q, c.index)
	c.state = to
	if q.Len() == 0 {
		delete(s.queues, c.store)
	}
}

// setAlarm reports whether the caller must arm a timer so that one fires by the given time. s.mu must be held.
func (s *storeSlots) setAlarm(at ports.Instant) bool {
	if at == ports.Never || s.alarm != 0 && s.alarm <= at {
		return false
	}
	s.alarm = at
	return true
}

// Post implements [ports.Sink] for the timer. It ends the waits whose deadlines have passed. All claims share the
// timer, because timers cannot be cancelled and most claims are granted long before their deadlines.
func (s *storeSlots) Post(ports.Event) {
	now, next := s.timers.Now(), ports.Never
	var expired []*slotClaim
	s.mu.Lock()
	if s.alarm <= now {
		s.alarm = 0
	}
	for _, q := range s.queues {
		for _, c := range *q {
			if c.deadline <= now {
				expired = append(expired, c)
			} else {
				next = min(next, c.deadline)
			}
		}
	}
	slices.SortFunc(expired, func(a, b *slotClaim) int { return cmp.Compare(a.arrival, b.arrival) }) // for simulations
	for _, c := range expired {
		s.dequeue(c, claimExpired)
	}
	next = max(next, now.Add(minExpiryInterval))
	arm := s.setAlarm(next)
	s.mu.Unlock()
	for _, c := range expired {
		c.notify()
	}
	if arm {
		s.timers.Arm(next, ports.Tok{}, s)
	}
}

// notify makes the claim's operation look at the claim's state. It does nothing for a nil claim.
func (c *slotClaim) notify() {
	if c != nil {
		c.op.Post(ports.Event{Kind: ports.EventTell, Tok: c.tok})
	}
}

// rank returns the place of the claim's priority in a queue.
func (c *slotClaim) rank() int {
	switch c.priority {
	case ports.PriorityHigh:
		return 0
	case ports.PriorityLow:
		return 2
	default:
		return 1
	}
}

// claimQueue is a heap of the waiting claims of one store, by priority, by the age of the call, and by arrival.
type claimQueue []*slotClaim

// Len implements [heap.Interface].
func (q *claimQueue) Len() int { return len(*q) }

// Less implements [heap.Interface].
func (q *claimQueue) Less(i, j int) bool {
	a, b := (*q)[i], (*q)[j]
	return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.since, b.since), cmp.Compare(a.arrival, b.arrival)) < 0
}

// Swap implements [heap.Interface].
func (q *claimQueue) Swap(i, j int) {
	list := *q
	list[i], list[j] = list[j], list[i]
	list[i].index, list[j].index = i, j
}

// Push implements [heap.Interface].
func (q *claimQueue) Push(x any) {
	c := x.(*slotClaim)
	c.index = len(*q)
	*q = append(*q, c)
}

// Pop implements [heap.Interface].
func (q *claimQueue) Pop() any {
	last := len(*q) - 1
	c := (*q)[last]
	(*q)[last], *q = nil, (*q)[:last]
	return c
}
