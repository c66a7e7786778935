package lock

import (
	"bytes"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// RangeSpec says which locks a [RangeResolver] resolves.
type RangeSpec struct {
	// Range has the keys; its memory is borrowed until the machine is Done.
	Range ports.KeyRange `fp:"shared"`
	// MaxTS is the greatest start timestamp of the transactions.
	MaxTS ports.Timestamp
	// All: locks of live transactions are resolved, too, and their transactions rolled back. Otherwise they stay.
	All bool
	// Count: locks are only counted.
	Count bool
	// Regions is the number of regions after which the machine ends, although there are more; 0 is no limit.
	Regions int
	// Workers is the number of regions that are dealt with at a time.
	Workers int
	// Patience is how long one step in a region may take without [Progress]. The job has no other time limit than
	// Deadline.
	Patience   time.Duration
	Deadline   ports.Instant
	Attributes ports.Attributes
}

// RangeResolver is the root machine that resolves the locks in a range of keys.
//
//	idle ──Start──▶ working ──every region is done──▶ finished
//	                   └──a region failed, cancel──▶ finished
//
// A worker reads the locks of its region page by page; after each page it resolves what it has read. Regions are dealt
// with in parallel, see [fanout.Parts]. Not safe for concurrent use.
type RangeResolver struct {
	spec  RangeSpec
	state rangeState
	parts fanout.Parts
	// workers has one element for each worker of parts.
	workers []rangeWorker
	// regions and locks count what is done. living are locks that stay, because their transactions are alive.
	regions, locks, living int
	failure                sm.Failure
}

// rangeWorker reads and resolves the locks of one region at a time.
type rangeWorker struct {
	stage    rangeStage
	call     route.Call
	resolver Resolver
	progress Progress
	request  ports.ScanLockRequest `fp:"-"`
	// found is the number of locks of the present page, and next the key at which the next one begins, nil if there is
	// none. tries counts how often resolving the present page was refused.
	found int
	next  []byte `fp:"shared"`
	tries int
	// doubled counts how often the present page was too short for the transactions that share one lock.
	doubled uint8
}

type rangeState uint8

const (
	rangeIdle rangeState = iota
	rangeWorking
	rangeFinished
)

var rangeStates = [...]string{rangeIdle: "idle", rangeWorking: "working", rangeFinished: "finished"}

type rangeStage uint8

const (
	rangeFree rangeStage = iota
	rangeReading
	rangeResolving
)

// lockPage is the number of locks that are read at a time (client-go: GCScanLockLimit).
const lockPage = 1024

// maxTries is how often resolving a page may be refused before the job fails.
const maxTries = 3

// hopResolver is the address of a worker's resolver, beside hopCall.
const hopResolver = 2

// Init prepares the machine; EventStart begins it.
func (m *RangeResolver) Init(spec RangeSpec) {
	*m = RangeResolver{spec: spec, parts: m.parts, workers: m.workers[:0]}
	m.parts.Start(spec.Range)
}

// Count returns how many regions and locks are done, and how many locks of live transactions were left.
func (m *RangeResolver) Count() (regions, locks, living int) { return m.regions, m.locks, m.living }

// Rest returns the parts of the range that are not done, in the order of their keys.
func (m *RangeResolver) Rest() []ports.KeyRange { return m.parts.Rest() }

// Failure returns why the job ended early; no failure if it is done.
func (m *RangeResolver) Failure() *sm.Failure { return &m.failure }

// Done implements [sm.Machine].
func (m *RangeResolver) Done() bool { return m.state == rangeFinished }

// Step implements [sm.Machine].
func (m *RangeResolver) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("lock.RangeResolver", rangeStates[m.state], ev.Kind)
	switch hop := int(env.Hop(ev)); {
	case m.state == rangeIdle && ev.Kind == ports.EventStart:
		m.state = rangeWorking
		m.advance(env, ev.Now, out)
	case m.state != rangeWorking:
	case ev.Kind == ports.EventCancel:
		m.fail(sm.Failure{Code: sm.FailCancelled}, out)
	case m.parts.Busy(hop - 1):
		m.stepWorker(env, ev, hop-1, out)
		m.advance(env, ev.Now, out)
	}
}

// advance gives the next region to a free worker, and ends when nothing is left.
func (m *RangeResolver) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for m.state == rangeWorking && !m.full() {
		i := m.parts.Next(m.spec.Workers)
		if i < 0 {
			break
		}
		if i == len(m.workers) {
			m.workers = append(m.workers, rangeWorker{})
		}
		m.read(env, now, i, out)
	}
	if m.state == rangeWorking && m.parts.Idle() && (!m.parts.More() || m.full()) {
		m.state = rangeFinished
		out.Answer()
	}
}

// full reports whether no more regions are to be taken.
func (m *RangeResolver) full() bool { return m.spec.Regions > 0 && m.parts.Taken() >= m.spec.Regions }

func (m *RangeResolver) stepWorker(env *sm.Env, ev *ports.Event, i int, out *sm.Effects) {
	w := &m.workers[i]
	env.Enter(uint8(1 + i))
	hop := env.Hop(ev)
	switch {
	case hop == hopCall && w.stage == rangeReading:
		env.Enter(hopCall)
		w.call.Step(env, ev, out)
		env.Leave()
	case hop == hopResolver && w.stage == rangeResolving:
		w.progress.Observe(ev)
		env.Enter(hopResolver)
		w.resolver.Step(env, ev, out)
		env.Leave()
	}
	env.Leave()
	m.follow(env, ev.Now, i, out)
}

// until returns when the present step of a worker must be done.
func (m *RangeResolver) until(now ports.Instant) ports.Instant {
	return min(m.spec.Deadline, now.Add(m.spec.Patience))
}

// read routes to the region at which a worker goes on.
func (m *RangeResolver) read(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	w.stage = rangeReading
	env.Enter(uint8(1 + i))
	env.Enter(hopCall)
	w.call.Start(env, now, route.Spec{
		Verb: ports.VerbScanLock, By: route.ByKey, Key: m.parts.From(i), Deadline: m.until(now),
		Attributes: m.spec.Attributes,
	}, out)
	env.Leave()
	env.Leave()
	m.follow(env, now, i, out)
}

// follow acts on what has become of a worker's request, or of the locks that it has read.
func (m *RangeResolver) follow(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	switch {
	case w.stage == rangeResolving && w.resolver.Resolved():
		m.onResolved(env, now, i, out)
	case w.stage != rangeReading:
	case w.call.State() == route.Ready:
		m.send(env, now, i, out)
	case w.call.State() == route.Finished:
		m.onReply(env, now, i, out)
	}
}

// send asks for the locks of a region.
func (m *RangeResolver) send(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	share := m.parts.Enter(env, i, w.call.Region().Range)
	w.request = ports.ScanLockRequest{Range: share, MaxTS: m.spec.MaxTS, Limit: uint32(w.limit())}
	env.Enter(uint8(1 + i))
	env.Enter(hopCall)
	w.call.Send(env, now, &w.request, out)
	env.Leave()
	env.Leave()
}

func (m *RangeResolver) onReply(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	r := w.call.Result()
	reply, ok := r.Reply.(*ports.ScanLockReply)
	switch {
	case r.Kind != route.Replied:
		m.fail(r.Failure, out)
	case !ok:
		m.fail(protocol("locks were asked for, something else was answered"), out)
	case reply.Err != nil && reply.Err.Kind == ports.KeyLocked:
		// A prewrite is under way, whose lock is only in the store's memory yet (src/storage/mod.rs: scan_lock).
		env.Enter(uint8(1 + i))
		env.Enter(hopCall)
		w.call.Pause(env, now, backoff.TxnLock, 0, out)
		env.Leave()
		env.Leave()
		m.follow(env, now, i, out)
	case reply.Err != nil:
		m.fail(refused(reply.Err), out)
	case len(reply.Locks) == 1 && len(reply.Locks[0].Shared) >= w.limit():
		// No page can begin among the transactions that share a lock.
		w.doubled++
		m.read(env, now, i, out)
	default:
		locks := w.take(reply.Locks)
		if w.found > 0 && !m.spec.Count {
			m.resolve(env, now, i, locks, out)
			return
		}
		m.locks += w.found
		m.pass(env, now, i, out)
	}
}

// limit returns the number of locks that the present page may have.
func (w *rangeWorker) limit() int { return lockPage << w.doubled }

// take counts the locks of a page, and returns those that are dealt with now. TiKV counts each transaction that shares
// a lock, and may end a page in the middle of them (src/storage/mvcc/reader: scan_locks): such a lock is read again
// with the next page.
func (w *rangeWorker) take(locks []ports.Lock) []ports.Lock {
	w.found, w.next = 0, nil
	for i := range locks {
		w.found += max(len(locks[i].Shared), 1)
	}
	if w.found < w.limit() {
		return locks
	}
	last := &locks[len(locks)-1]
	w.next = bytes.Clone(last.Key)
	if len(last.Shared) == 0 {
		w.next = append(w.next, 0)
		return locks
	}
	w.found -= len(last.Shared)
	return locks[:len(locks)-1]
}

func (m *RangeResolver) resolve(env *sm.Env, now ports.Instant, i int, locks []ports.Lock, out *sm.Effects) {
	w := &m.workers[i]
	w.stage = rangeResolving
	spec := Spec{Purpose: Write, Attributes: m.spec.Attributes, Deadline: m.until(now)}
	if m.spec.All {
		spec.Purpose = Collect
	}
	env.Enter(uint8(1 + i))
	env.Enter(hopResolver)
	w.resolver.Start(env, now, spec, locks, out)
	env.Leave()
	env.Leave()
	m.follow(env, now, i, out)
}

func (m *RangeResolver) onResolved(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	r := w.resolver.Result()
	if w.progress.Extends(now, &r.Failure) && now < m.spec.Deadline {
		m.read(env, now, i, out)
		return
	}
	refused := r.Failure.Code == sm.FailRejected && w.tries < maxTries
	if r.Failure.Failed() && !refused {
		m.fail(r.Failure, out)
		return
	}
	if !refused {
		m.locks, w.tries = m.locks+w.found-r.Living, 0
	}
	if !refused && (r.Living == 0 || !m.spec.All) {
		m.living += r.Living
		m.pass(env, now, i, out)
		return
	}
	// The page is read again after a pause, because a store did not roll back a transaction although it was told to, or
	// because another collector has resolved the lock meanwhile and had the record dropped that says how.
	if refused {
		w.tries++
	}
	w.stage = rangeReading
	env.Enter(uint8(1 + i))
	env.Enter(hopCall)
	w.call.Blocked(r.By)
	w.call.Pause(env, now, backoff.TxnLock, r.Wait, out)
	env.Leave()
	env.Leave()
	m.follow(env, now, i, out)
}

// pass leaves behind what a worker has done, and goes on with the rest of its part.
func (m *RangeResolver) pass(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	w.doubled = 0
	if w.next != nil {
		m.parts.Skip(i, w.next)
		m.read(env, now, i, out)
		return
	}
	m.regions++
	if m.parts.Leave(i) {
		m.read(env, now, i, out)
		return
	}
	w.stage = rangeFree
}

func (m *RangeResolver) fail(f sm.Failure, out *sm.Effects) {
	for i := range m.workers {
		if w := &m.workers[i]; w.stage == rangeResolving {
			w.resolver.Cancel(out)
		}
	}
	m.state, m.failure = rangeFinished, f
	out.Answer()
}
