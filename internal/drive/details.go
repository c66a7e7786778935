package drive

import (
	"cmp"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Phases is the time that calls have spent in the phases of transactions. Each includes its backoffs and lock waits.
type Phases struct {
	// Lock is the time to acquire pessimistic locks, without the wait for other transactions of the same client.
	Lock time.Duration
	// Prewrite is the time to prewrite all keys. It includes the commit itself in one-phase and async commit.
	Prewrite time.Duration
	// Timestamp is the time that commits waited for PD, mainly for the commit timestamp.
	Timestamp time.Duration
	// Commit is the time to commit the primary key in two-phase commit. No call waits for the other keys.
	Commit time.Duration
	// Validate is the time that serializable transactions took to repeat their reads at the commit timestamp.
	Validate time.Duration
}

// Locking counts the pessimistic lock requests of calls.
type Locking struct {
	// Requests counts the requests, including those that were repeated after a lock wait. Keys counts the keys that they
	// locked.
	Requests, Keys int
	// Conflicts counts the requests that found a version newer than their timestamp. In a statement, such a request
	// locks its key anyway.
	Conflicts int
	// Waited is the time that the requests waited in the stores for other transactions' locks.
	Waited time.Duration
}

// Details are the parts of a cost that query engines show in their slow logs.
type Details struct {
	Work    ports.Work
	Phases  Phases
	Locking Locking
	// Slowest is the request that took longest.
	Slowest ports.RequestEnd
}

// Add adds o to d.
func (d *Details) Add(o *Details) {
	d.Work.Add(o.Work)
	d.addTimes(o, 1)
	d.keepSlower(&o.Slowest)
}

// Less returns d minus part. It keeps the slowest request.
func (d Details) Less(part *Details) Details {
	d.Work = d.Work.Less(part.Work)
	d.addTimes(part, -1)
	return d
}

// addTimes adds n times the phases and the lock counters of o.
func (d *Details) addTimes(o *Details, n int) {
	factor := time.Duration(n)
	d.Phases.Lock += factor * o.Phases.Lock
	d.Phases.Prewrite += factor * o.Phases.Prewrite
	d.Phases.Timestamp += factor * o.Phases.Timestamp
	d.Phases.Commit += factor * o.Phases.Commit
	d.Phases.Validate += factor * o.Phases.Validate
	d.Locking.Requests += n * o.Locking.Requests
	d.Locking.Keys += n * o.Locking.Keys
	d.Locking.Conflicts += n * o.Locking.Conflicts
	d.Locking.Waited += factor * o.Locking.Waited
}

// keepSlower makes r the slowest request if it took longer. Ties are common in virtual time. The request's identity
// breaks them, so that a sum of costs does not depend on their order.
func (d *Details) keepSlower(r *ports.RequestEnd) {
	a, b := &r.Attempt, &d.Slowest.Attempt
	if cmp.Or(cmp.Compare(a.Elapsed, b.Elapsed), cmp.Compare(a.Verb, b.Verb), cmp.Compare(r.Txn, d.Slowest.Txn),
		cmp.Compare(a.Region, b.Region), cmp.Compare(a.Store, b.Store)) > 0 {
		d.Slowest = *r
	}
}

// addRequest adds the details of one request.
func (d *Details) addRequest(r *ports.RequestEnd) {
	d.Work.Add(r.Expense.Work)
	d.keepSlower(r)
	if r.Attempt.Verb == ports.VerbPessimisticLock {
		d.Locking.Requests++
		d.Locking.Waited += r.Expense.Locked
	}
}

// chargeLockReply counts the keys and the conflicts in the reply to a pessimistic lock request.
func (o *operation) chargeLockReply(r *ports.PessimisticLockReply, request *activity) {
	l := &o.lockMeter().sum.Details.Locking
	defer o.unlockMeter()
	if r.Fault == nil && len(r.Errors) == 0 {
		l.Keys += request.lockedKeys(r)
	}
	if len(r.Errors) > 0 && r.Errors[0].Kind == ports.KeyWriteConflict ||
		len(r.Results) > 0 && r.Results[0].Kind == ports.LockResultWithConflict {
		l.Conflicts++
	}
}

// lockedKeys returns the number of keys that a successful pessimistic lock request has locked.
func (a *activity) lockedKeys(r *ports.PessimisticLockReply) int {
	if !a.onlyIfExists {
		return a.lockKeys
	}
	n := 0
	for _, absent := range r.NotFounds {
		if !absent {
			n++
		}
	}
	for i := range r.Results {
		if r.Results[i].Existence {
			n++
		}
	}
	return n
}

// trackPhase follows the phase of a metered machine after a step.
func (o *operation) trackPhase() {
	if m, ok := o.machine.(sm.Phased); ok {
		o.enterPhase(m.Phase(), o.now)
	}
}

// enterPhase charges the time until now to the operation's current phase, and starts the next.
func (o *operation) enterPhase(next sm.Phase, now ports.Instant) {
	if next == o.phase || o.meter == nil {
		return
	}
	elapsed := max(now.Sub(o.phaseStart), 0)
	p := &o.lockMeter().sum.Details.Phases
	switch o.phase {
	case sm.PhaseLock:
		p.Lock += elapsed
	case sm.PhasePrewrite:
		p.Prewrite += elapsed
	case sm.PhaseTimestamp:
		p.Timestamp += elapsed
	case sm.PhaseCommit:
		p.Commit += elapsed
	case sm.PhaseValidate:
		p.Validate += elapsed
	case sm.PhaseNone:
	}
	o.unlockMeter()
	o.phase, o.phaseStart = next, now
}
