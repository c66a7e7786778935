package drive

import (
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// Spending is the cost of one or more operations.
type Spending struct {
	// Network is the request latency outside the stores. Queued is the time that requests waited in the stores, Served
	// their processing time there, and Paused the time spent in backoffs and other client-side waits.
	Network, Queued, Served, Paused time.Duration
	// Pauses breaks Paused down by cause.
	Pauses Pauses
	// Retries counts the requests that had to be repeated. Locks counts the locks of other transactions that were met, and
	// Resolved those that were resolved. Replicas counts the distinct peers that requests were sent to.
	Requests, Retries, Locks, Resolved, Replicas int
	// OtherZone is the number of bytes in Sent and Received that were exchanged with stores in other zones.
	Sent, Received, OtherZone int64
	// Units is the number of request units charged to the resource group.
	Units float64
	// Details has the stores' work, the phases, the lock counters and the slowest request.
	Details Details
}

// Add adds o to s.
func (s *Spending) Add(o *Spending) {
	s.Network += o.Network
	s.Queued += o.Queued
	s.Served += o.Served
	s.Paused += o.Paused
	s.Pauses.Add(&o.Pauses)
	s.Requests += o.Requests
	s.Retries += o.Retries
	s.Locks += o.Locks
	s.Resolved += o.Resolved
	s.Replicas += o.Replicas
	s.Sent += o.Sent
	s.Received += o.Received
	s.OtherZone += o.OtherZone
	s.Units += o.Units
	s.Details.Add(&o.Details)
}

// Meter accumulates the cost of one call. It is safe for concurrent use.
type Meter struct {
	mu  sync.Mutex
	sum Spending
	// recentPeers is a ring buffer of the peers that received the latest requests. A small buffer suffices because the
	// attempts for one region follow each other closely.
	recentPeers [32]peer
	next        int
}

// peer is a region's peer on a store.
type peer struct {
	region ports.RegionID
	store  ports.StoreID
}

// recordPeer adds p to recentPeers and reports whether it was new.
func (m *Meter) recordPeer(p peer) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if slices.Contains(m.recentPeers[:], p) {
		return false
	}
	m.recentPeers[m.next] = p
	m.next = (m.next + 1) % len(m.recentPeers)
	return true
}

// Add adds s to the total.
func (m *Meter) Add(s Spending) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sum.Add(&s)
}

// Read returns the total cost so far.
func (m *Meter) Read() Spending {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sum
}

// Take returns the total cost and resets it to zero.
func (m *Meter) Take() Spending {
	m.mu.Lock()
	defer m.mu.Unlock()
	sum := m.sum
	m.sum = Spending{}
	return sum
}

// MeterKey is the context key for a call's [Meter]. It is ignored until [Driver.UseMeters] has been called.
type MeterKey struct{}

// UseMeters makes operations look for a [Meter] in their context from now on.
func (d *Driver) UseMeters() {
	if !d.metered.Load() {
		d.metered.Store(true)
	}
}

// addRequest adds the cost of a finished request.
func (m *Meter) addRequest(r *ports.RequestEnd) {
	waited := r.Expense.Queued + r.Expense.Locked
	s := Spending{
		Network: max(r.Attempt.Elapsed-waited-r.Expense.Served, 0), Queued: waited, Served: r.Expense.Served,
		Requests: 1, Sent: int64(r.Expense.Sent), Received: int64(r.Expense.Received),
	}
	if r.OtherZone {
		s.OtherZone = s.Sent + s.Received
	}
	if r.Attempt.Fault != ports.FaultNone || r.Attempt.Cause != ports.CauseNone {
		s.Retries = 1
	}
	if m.recordPeer(peer{r.Attempt.Region, r.Attempt.Store}) {
		s.Replicas = 1
	}
	s.Details.addRequest(r)
	m.Add(s)
}

// addUnfinished adds the cost so far of a request that is still in flight when its call returns.
func (m *Meter) addUnfinished(r *ports.RequestEnd) {
	s := Spending{Requests: 1, Network: r.Attempt.Elapsed}
	s.Details.addRequest(r)
	m.Add(s)
}
