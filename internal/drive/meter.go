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
	// PD is the time spent waiting for PD's responses.
	PD time.Duration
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
	s.PD += o.PD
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
	mu sync.Mutex
	// tally is nil while nothing is counted. Contexts and background operations keep a meter after its call has returned,
	// so only the tally is reused. It belongs to one meter at a time, and is reached only under that meter's mutex.
	tally *tally
}

// tally is the content of a [Meter].
type tally struct {
	sum   Spending
	peers peerRing
}

// peerRing is a ring buffer of the peers that received the latest requests. A small buffer suffices because the
// attempts for one region follow each other closely.
type peerRing struct {
	// added counts the peers that were added. The entries of recent from that index on are unused.
	added  int
	recent [32]peer
}

// peer is a region's peer on a store.
type peer struct {
	region ports.RegionID
	store  ports.StoreID
}

// record adds p to the ring and reports whether it was new.
func (r *peerRing) record(p peer) bool {
	if slices.Contains(r.recent[:min(r.added, len(r.recent))], p) {
		return false
	}
	r.recent[r.added%len(r.recent)] = p
	r.added++
	return true
}

// Add adds s to the total.
func (m *Meter) Add(s Spending) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.tally == nil {
		m.tally = new(tally)
	}
	m.tally.sum.Add(&s)
}

// Read returns the total cost so far.
func (m *Meter) Read() (sum Spending) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.tally != nil {
		sum = m.tally.sum
	}
	return sum
}

// Take returns the total cost and resets it to zero.
func (m *Meter) Take() (sum Spending) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.tally != nil {
		sum = m.tally.sum
		m.tally.sum = Spending{}
	}
	return sum
}

// EndMeter empties the meter of a call that returns, and reuses its memory. Unless nothing was counted, it passes the
// total to read, which must not keep the pointer, and adds the total to outer, which may be nil. m stays usable.
func (d *Driver) EndMeter(m, outer *Meter, read func(*Spending)) {
	m.mu.Lock()
	t := m.tally
	m.tally = nil
	m.mu.Unlock()
	if t == nil {
		return
	}
	read(&t.sum)
	if outer == nil || !outer.absorb(t) {
		t.sum = Spending{}
		t.peers.added = 0
		d.tallies.Put(t)
	}
}

// absorb adds the total of a nested call. It reports whether the meter has kept t as its own tally.
func (m *Meter) absorb(t *tally) (kept bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.tally != nil {
		m.tally.sum.Add(&t.sum)
		return false
	}
	t.peers.added = 0 // each call counts the peers of its own requests
	m.tally = t
	return true
}

// MeterKey is the context key for a call's [Meter]. It is ignored until [Driver.UseMeters] has been called.
type MeterKey struct{}

// UseMeters makes operations look for a [Meter] in their context from now on.
func (d *Driver) UseMeters() {
	if !d.metered.Load() {
		d.metered.Store(true)
	}
}

// lockMeter locks a meter, and returns its tally until the caller unlocks m.mu. Costs are added in place, because a
// temporary [Spending] would make the stack of each new goroutine grow.
func (d *Driver) lockMeter(m *Meter) *tally {
	m.mu.Lock()
	if m.tally == nil {
		m.tally = d.tallies.Get().(*tally)
	}
	return m.tally
}

// lockMeter locks the operation's meter, which must not be nil, until unlockMeter.
func (o *operation) lockMeter() *tally { return o.driver.lockMeter(o.meter) }

func (o *operation) unlockMeter() { o.meter.mu.Unlock() }

// chargeRequest adds the cost of a finished request to the meter.
func (o *operation) chargeRequest(r *ports.RequestEnd) {
	t := o.lockMeter()
	defer o.unlockMeter()
	s, waited := &t.sum, r.Expense.Queued+r.Expense.Locked
	s.Network += max(r.Attempt.Elapsed-waited-r.Expense.Served, 0)
	s.Queued += waited
	s.Served += r.Expense.Served
	s.Requests++
	s.Sent += int64(r.Expense.Sent)
	s.Received += int64(r.Expense.Received)
	if r.OtherZone {
		s.OtherZone += int64(r.Expense.Sent) + int64(r.Expense.Received)
	}
	if r.Attempt.Fault != ports.FaultNone || r.Attempt.Cause != ports.CauseNone {
		s.Retries++
	}
	if t.peers.record(peer{r.Attempt.Region, r.Attempt.Store}) {
		s.Replicas++
	}
	s.Details.addRequest(r)
}

// chargeUnfinished adds the cost so far of a request that is still in flight when its call returns.
func (o *operation) chargeUnfinished(r *ports.RequestEnd) {
	s := &o.lockMeter().sum
	defer o.unlockMeter()
	s.Requests++
	s.Network += r.Attempt.Elapsed
	s.Details.addRequest(r)
}

// ChargePause adds a backoff or wait to a meter.
func (d *Driver) ChargePause(m *Meter, reason string, elapsed time.Duration) {
	s := &d.lockMeter(m).sum
	defer m.mu.Unlock()
	s.Paused += elapsed
	*s.Pauses.fieldFor(reason) += elapsed
}

// chargeLocks adds the locks that the state machine met in its last step to the meter.
func (o *operation) chargeLocks() {
	s := &o.lockMeter().sum
	defer o.unlockMeter()
	s.Locks += len(o.env.Locks)
	for _, l := range o.env.Locks {
		if l.Ended {
			s.Resolved++
		}
	}
}

// chargeUnits adds the request units of the state machine's last step to the meter.
func (o *operation) chargeUnits() {
	s := &o.lockMeter().sum
	defer o.unlockMeter()
	s.Units += o.env.Units
}
