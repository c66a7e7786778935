package lock

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// RangeSpec specifies which locks a [RangeResolver] resolves.
type RangeSpec struct {
	// Range is the key range. Its memory is borrowed until the machine is Done.
	Range ports.KeyRange `fp:"shared"`
	// MaxTS is the maximum start_ts of the locks to resolve.
	MaxTS ports.Timestamp
	// All treats the locks of live transactions as expired, and resolves them too. By default they remain.
	All bool
	// OnlyDependent skips the locks that can be resolved without the records of the keys in DependsOn. The memory of
	// DependsOn is borrowed like that of Range.
	OnlyDependent bool
	DependsOn     ports.KeyRange `fp:"shared"`
	// Count only counts the locks, without resolving them.
	Count bool
	// Regions is the maximum number of regions to process. 0 means no limit.
	Regions int
	// Workers is the number of regions processed concurrently.
	Workers int
	// Patience is the timeout of one step in a region, unless the step makes [Progress]. Only Deadline limits the whole
	// job. A slow store gets more time, as in [route.Spec.GiveUpAfter], unless Strict is set.
	Patience   time.Duration
	Strict     bool
	Deadline   ports.Instant
	Attributes ports.Attributes
}

// RangeResolver is the root machine that resolves the locks in a range of keys.
//
//	idle ──Start──▶ working ──every region is done──▶ finished
//	                   └──a region failed, cancel──▶ finished
//
// A worker scans the locks of its region page by page, and resolves each page before it scans the next. Regions are
// processed concurrently; see [fanout.Parts]. A RangeResolver is not safe for concurrent use.
type RangeResolver struct {
	spec  RangeSpec
	state rangeState
	parts fanout.Parts
	// workers has one element for each worker of parts.
	workers []rangeWorker
	// regions and locks count the completed work. liveLocks counts the locks that remain because their transactions are
	// alive.
	regions, locks, liveLocks int
	failure                   sm.Failure
}

// rangeWorker scans and resolves the locks of one region at a time.
type rangeWorker struct {
	stage    rangeStage
	call     route.Call
	resolver Resolver
	progress Progress
	request  ports.ScanLockRequest `fp:"-"`
	// pageLocks is the number of locks in the current page. nextKey is the start of the next page, or nil if there is
	// none. rejections counts how often resolving the current page was rejected.
	pageLocks  int
	nextKey    []byte `fp:"shared"`
	rejections int
	// pageDoublings counts how often the page size was doubled to fit all shared locks of one key.
	pageDoublings uint8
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
	rangeWorkerIdle rangeStage = iota
	rangeScanning
	rangeResolving
)

// scanLockLimit is the number of locks per ScanLock page (client-go: GCScanLockLimit). With three round trips of
// 30 ms for a page, each worker resolves 11,000 locks a second, if they belong to few transactions.
const scanLockLimit = 1024

// maxRejections is how often resolving a page may be rejected before the job fails.
const maxRejections = 3

// hopResolver is the address component that routes events to a worker's resolver. hopCall routes them to the worker's
// call.
const hopResolver = 2

// Init prepares the machine, and EventStart starts it.
func (m *RangeResolver) Init(spec RangeSpec) {
	*m = RangeResolver{spec: spec, parts: m.parts, workers: m.workers[:0]}
	m.parts.Start(spec.Range)
}

// Count returns the numbers of completed regions and locks, and the number of remaining locks of live transactions.
func (m *RangeResolver) Count() (regions, locks, living int) { return m.regions, m.locks, m.liveLocks }

// Rest returns the unfinished parts of the range, in key order.
func (m *RangeResolver) Rest() []ports.KeyRange { return m.parts.Rest() }

// Failure returns the reason why the job stopped early, or the zero Failure if it succeeded.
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

// advance assigns regions to idle workers, and finishes the job when no work remains.
func (m *RangeResolver) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	for m.state == rangeWorking && !m.regionLimitReached() {
		i := m.parts.Next(m.spec.Workers)
		if i < 0 {
			break
		}
		if i == len(m.workers) {
			m.workers = append(m.workers, rangeWorker{})
		}
		m.startScan(env, now, i, out)
	}
	if m.state == rangeWorking && m.parts.Idle() && (!m.parts.More() || m.regionLimitReached()) {
		m.state = rangeFinished
		out.Answer()
	}
}

// regionLimitReached reports whether the job has started as many regions as the spec allows.
func (m *RangeResolver) regionLimitReached() bool {
	return m.spec.Regions > 0 && m.parts.Taken() >= m.spec.Regions
}

func (m *RangeResolver) stepWorker(env *sm.Env, ev *ports.Event, i int, out *sm.Effects) {
	w := &m.workers[i]
	env.Enter(uint8(1 + i))
	hop := env.Hop(ev)
	switch {
	case hop == hopCall && w.stage == rangeScanning:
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
	m.advanceWorker(env, ev.Now, i, out)
}

// stepLimits returns the deadline of a worker's step that starts now, and the timeout of each of its calls.
func (m *RangeResolver) stepLimits(now ports.Instant) (deadline ports.Instant, callTimeout time.Duration) {
	if m.spec.Strict {
		return min(m.spec.Deadline, now.Add(m.spec.Patience)), 0
	}
	return m.spec.Deadline, m.spec.Patience
}

// startScan routes a ScanLock call to the region of worker i's next key.
func (m *RangeResolver) startScan(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	w.stage = rangeScanning
	deadline, callTimeout := m.stepLimits(now)
	call := route.Spec{
		Verb: ports.VerbScanLock, By: route.ByKey, Key: m.parts.From(i), Deadline: deadline, Attributes: m.spec.Attributes,
	}
	call.GiveUpAfter(now, callTimeout)
	env.Enter(uint8(1 + i))
	env.Enter(hopCall)
	w.call.Start(env, now, call, out)
	env.Leave()
	env.Leave()
	m.advanceWorker(env, now, i, out)
}

// advanceWorker acts on the state of worker i's call or resolver.
func (m *RangeResolver) advanceWorker(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	switch {
	case w.stage == rangeResolving && w.resolver.Resolved():
		m.onResolved(env, now, i, out)
	case w.stage != rangeScanning:
	case w.call.State() == route.Ready:
		m.send(env, now, i, out)
	case w.call.State() == route.Finished:
		m.onReply(env, now, i, out)
	}
}

// send sends worker i's ScanLock request.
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
		m.fail(protocolFailure("unexpected response type for ScanLock"), out)
	case reply.Err != nil && reply.Err.Kind == ports.KeyLocked:
		// A prewrite is in flight, and its lock exists only in the store's memory so far (src/storage/mod.rs: scan_lock).
		env.Enter(uint8(1 + i))
		env.Enter(hopCall)
		w.call.Pause(env, now, backoff.TxnLock, 0, out)
		env.Leave()
		env.Leave()
		m.advanceWorker(env, now, i, out)
	case reply.Err != nil:
		m.fail(keyErrorFailure(reply.Err), out)
	case len(reply.Locks) == 1 && len(reply.Locks[0].Shared) >= w.limit():
		// A page cannot start in the middle of one key's shared locks, so retry with a larger page.
		w.pageDoublings++
		m.startScan(env, now, i, out)
	default:
		locks := w.acceptPage(reply.Locks)
		if m.spec.OnlyDependent {
			locks = dependentLocks(locks, m.spec.DependsOn)
			w.pageLocks = len(locks)
		}
		if w.pageLocks > 0 && !m.spec.Count {
			m.resolve(env, now, i, locks, out)
			return
		}
		m.locks += w.pageLocks
		m.finishPage(env, now, i, out)
	}
}

// limit returns the maximum number of locks in the current page.
func (w *rangeWorker) limit() int { return scanLockLimit << w.pageDoublings }

// acceptPage counts the locks of a page and returns those to resolve now. TiKV counts each shared lock of a key
// separately and may end a page in the middle of one key's shared locks (src/storage/mvcc/reader: scan_locks). Such a
// key is scanned again with the next page.
func (w *rangeWorker) acceptPage(locks []ports.Lock) []ports.Lock {
	w.pageLocks, w.nextKey = 0, nil
	for i := range locks {
		w.pageLocks += max(len(locks[i].Shared), 1)
	}
	if w.pageLocks < w.limit() {
		return locks
	}
	last := &locks[len(locks)-1]
	w.nextKey = bytes.Clone(last.Key)
	if len(last.Shared) == 0 {
		w.nextKey = append(w.nextKey, 0)
		return locks
	}
	w.pageLocks -= len(last.Shared)
	return locks[:len(locks)-1]
}

func (m *RangeResolver) resolve(env *sm.Env, now ports.Instant, i int, locks []ports.Lock, out *sm.Effects) {
	w := &m.workers[i]
	w.stage = rangeResolving
	spec := Spec{Purpose: Write, Attributes: m.spec.Attributes}
	spec.Deadline, spec.CallTimeout = m.stepLimits(now)
	if m.spec.All {
		spec.Purpose = Collect
	}
	env.Enter(uint8(1 + i))
	env.Enter(hopResolver)
	w.resolver.Start(env, now, spec, locks, out)
	env.Leave()
	env.Leave()
	m.advanceWorker(env, now, i, out)
}

func (m *RangeResolver) onResolved(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	r := w.resolver.Result()
	if w.progress.Extends(now, &r.Failure) && now < m.spec.Deadline {
		m.startScan(env, now, i, out)
		return
	}
	rejected := r.Failure.Code == sm.FailRejected && w.rejections < maxRejections
	if r.Failure.Failed() && !rejected {
		m.fail(r.Failure, out)
		return
	}
	if !rejected {
		m.locks, w.rejections = m.locks+w.pageLocks-r.Living, 0
	}
	if !rejected && (r.Living == 0 || !m.spec.All) {
		m.liveLocks += r.Living
		m.finishPage(env, now, i, out)
		return
	}
	// Scan the page again after a backoff. Either a store did not roll back a transaction as requested, or another GC
	// worker has resolved the lock meanwhile and GC has removed the record of its outcome.
	if rejected {
		w.rejections++
	}
	w.stage = rangeScanning
	env.Enter(uint8(1 + i))
	env.Enter(hopCall)
	w.call.Blocked(r.By)
	w.call.Pause(env, now, backoff.TxnLock, r.Wait, out)
	env.Leave()
	env.Leave()
	m.advanceWorker(env, now, i, out)
}

// finishPage records worker i's progress and continues with the rest of its part of the range.
func (m *RangeResolver) finishPage(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := &m.workers[i]
	w.pageDoublings = 0
	if w.nextKey != nil {
		m.parts.Skip(i, w.nextKey)
		m.startScan(env, now, i, out)
		return
	}
	m.regions++
	if m.parts.Leave(i) {
		m.startScan(env, now, i, out)
		return
	}
	w.stage = rangeWorkerIdle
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

// CloneInto implements [sm.Cloneable].
func (m *RangeResolver) CloneInto(dst *RangeResolver) {
	parts, workers := dst.parts, slices.Grow(dst.workers[:0], len(m.workers))[:len(m.workers)]
	m.parts.CloneInto(&parts)
	for i := range m.workers {
		m.workers[i].cloneInto(&workers[i])
	}
	*dst = *m
	dst.parts, dst.workers = parts, workers
}

func (w *rangeWorker) cloneInto(dst *rangeWorker) {
	call, resolver := dst.call, dst.resolver
	w.call.CloneInto(&call)
	w.resolver.CloneInto(&resolver)
	*dst = *w
	dst.call, dst.resolver = call, resolver
}

// Fingerprint implements [sm.Machine].
func (m *RangeResolver) Fingerprint(h *sm.Hash) {
	m.spec.fingerprint(h)
	h.Uint(uint64(m.state))
	m.parts.Fingerprint(h)
	h.Int(len(m.workers))
	for i := range m.workers {
		m.workers[i].fingerprint(h)
	}
	h.Int(m.regions)
	h.Int(m.locks)
	h.Int(m.liveLocks)
	m.failure.Fingerprint(h)
}

func (s *RangeSpec) fingerprint(h *sm.Hash) {
	h.Range(s.Range)
	h.TS(s.MaxTS)
	h.Bool(s.All)
	h.Bool(s.OnlyDependent)
	h.Range(s.DependsOn)
	h.Bool(s.Count)
	h.Int(s.Regions)
	h.Int(s.Workers)
	h.Int(int(s.Patience))
	h.Bool(s.Strict)
	h.Instant(s.Deadline)
	h.Attributes(&s.Attributes)
}

func (w *rangeWorker) fingerprint(h *sm.Hash) {
	h.Uint(uint64(w.stage))
	w.call.Fingerprint(h)
	w.resolver.Fingerprint(h)
	w.progress.Fingerprint(h)
	h.Int(w.pageLocks)
	h.Bytes(w.nextKey)
	h.Int(w.rejections)
	h.Uint(uint64(w.pageDoublings))
}

// String implements [sm.Machine].
func (m *RangeResolver) String() string {
	text := "lock.RangeResolver " + rangeStates[m.state]
	for i := range m.workers {
		switch w := &m.workers[i]; w.stage {
		case rangeWorkerIdle:
		case rangeScanning:
			return text + ": " + w.call.String()
		case rangeResolving:
			return text + ": " + w.resolver.String()
		}
	}
	return text
}
