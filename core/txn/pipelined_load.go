package txn

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/buffer"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Load is the root state machine that flushes a pipelined transaction's writes to the stores while the transaction
// grows, and sends its heartbeats. It runs in the background, and gets its commands as facts (EventLearn):
//
//	idle ──Start──▶ resting ◀──every key is locked── flushing ──┐
//	                │  │ └──────────Generation────────▶ │       │
//	        Handover│  └──Abandon, Cancel──▶ undoing ◀─┴failure┘
//	                ▼                          │
//	             finished ◀──no lock is left───┘
//
// One generation is flushed at a time, so a store has all earlier writes of a key when it gets the key's next write. A
// transaction that can no longer commit is rolled back at once, the primary first. The transaction's [Commit] takes
// over from this machine. Not safe for concurrent use.
type Load struct {
	loadData
	flush         flush
	heartbeat     heartbeat
	rangeFinisher rangeFinisher
}

// loadData holds the fields of a Load other than its child machines.
type loadData struct {
	params LoadParams
	state  loadState
	// generation is the number of the last generation that was started, and flushed is the number of the last generation
	// that is fully locked.
	generation, flushed uint64
	// closing is set once the transaction has started to commit.
	closing bool
	// primary is nil until a generation has a key to lock. primaryPending is set while that generation is locking the
	// primary, and primaryLocked afterwards.
	primary                       []byte `fp:"shared"`
	primaryLocked, primaryPending bool
	// minKey and maxKey are the smallest and the largest key of all generations.
	minKey, maxKey []byte `fp:"shared"`
	// aliveUntil is the earliest instant at which the primary's lock can expire. rewrittenAt is the start of the current
	// generation if that generation rewrites the primary, else 0. A rewrite resets the lock's TTL and min_commit_ts. It
	// may therefore undo a heartbeat that was sent later but applied earlier.
	aliveUntil, rewrittenAt ports.Instant
	// broadcastTS is the last min_commit_ts that was broadcast to the stores, or that was withheld because a rewrite of
	// the primary may have undone it.
	broadcastTS ports.Timestamp
	// concurrency is the concurrency limit that the last generation reached.
	concurrency int
	// needsRollbackRecord is [Flushed].NeedsRollbackRecord.
	needsRollbackRecord bool
	failure             sm.Failure
}

type loadState uint8

const (
	loadIdle loadState = iota
	loadResting
	loadFlushing
	loadUndoing
	loadFinished
)

var loadStates = [...]string{
	loadIdle: "idle", loadResting: "resting", loadFlushing: "flushing", loadUndoing: "undoing", loadFinished: "finished",
}

// The addresses of the child machines.
const (
	hopFlush = 1 + iota
	hopLoadHeartbeat
	hopRangeFinisher
)

// LoadParams describe a pipelined transaction.
type LoadParams struct {
	StartTS ports.Timestamp
	// Began is the instant at which PD issued StartTS.
	Began      ports.Instant
	Attributes ports.Attributes
	// Workers is the maximum number of requests in flight.
	Workers int
	// FailOnLock treats a live transaction's lock as a write conflict.
	FailOnLock bool
	// Within is [Params].Within. A transaction that has outlived it is rolled back when its next heartbeat is due.
	Within time.Duration
}

// Generation asks a [Load] with no flush in flight to flush writes. All memory is borrowed until the machine has
// flushed them, or has failed and is Done.
type Generation struct {
	View buffer.View
	// Claims are the assertions, as in [Locks]. View must have each of their keys: a Lock mutation would replace the write
	// of an earlier generation.
	Claims   buffer.View
	Deadline ports.Instant
	// Patient extends the deadline by the time that requests wait for resource group tokens.
	Patient bool
	// Timeout, if not 0, extends the deadline to this long after each batch that is locked.
	Timeout time.Duration
}

// Closing tells a [Load] that the transaction has started to commit. Cancelling the machine then no longer aborts the
// transaction.
type Closing struct{}

// Handover tells a [Load] to finish, because a [Commit] takes over the transaction.
type Handover struct{}

// Abandon tells a [Load] to roll the transaction back.
type Abandon struct{}

// Init prepares the machine; EventStart begins it.
func (l *Load) Init(p LoadParams) {
	*l = Load{}
	l.params = p
}

// Flushed returns the number of generations whose keys are all locked.
func (l *Load) Flushed() uint64 { return l.flushed }

// Alive returns the earliest instant at which the primary's lock can expire, or 0 if the primary is not locked.
func (l *Load) Alive() ports.Instant { return l.aliveUntil }

// Failure returns the reason why the transaction cannot commit, or the zero failure while it can.
func (l *Load) Failure() *sm.Failure { return &l.failure }

// Ended reports whether the machine has finished, or has rolled back the primary so that other clients see the
// transaction as aborted.
func (l *Load) Ended() bool {
	return l.state == loadFinished || l.state == loadUndoing && l.rangeFinisher.state > rangeLeading
}

// EmptyValues reports whether a generation has put an empty value. A read of the flushed writes then needs the kind of
// a key's lock to tell an empty value from a deletion.
func (l *Load) EmptyValues() bool { return l.flush.emptyValues }

// Extent describes the transaction's locks. Its Primary is nil if there are none.
func (l *Load) Extent() Flushed {
	if l.minKey == nil {
		return Flushed{}
	}
	return Flushed{
		Primary: l.primary, Range: ports.KeyRange{Start: l.minKey, End: append(slices.Clip(l.maxKey), 0)},
		Stores: slices.Clone(l.flush.broadcast.stores), Alive: l.aliveUntil, NeedsRollbackRecord: l.needsRollbackRecord,
	}
}

// Trouble returns the reason why a rollback may have left locks behind, or nil if it has left none.
func (l *Load) Trouble() *sm.Failure {
	return l.rangeFinisher.failure.OrNil()
}

// Done implements [sm.Machine].
func (l *Load) Done() bool { return l.state == loadFinished }

// Step implements [sm.Machine].
func (l *Load) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("txn.Load", loadStates[l.state], ev.Kind)
	switch hop := env.Hop(ev); {
	case l.state == loadFinished:
	case l.state == loadIdle:
		if ev.Kind == ports.EventStart {
			l.state = loadResting
		}
	case ev.Kind == ports.EventCancel:
		if !l.closing {
			l.abandon(env, ev.Now, sm.Failure{Code: sm.FailCancelled}, out)
		}
	case ev.Kind == ports.EventLearn && ev.Fact != nil:
		l.onFact(env, ev, out)
	case hop == hopFlush && !l.flush.Done():
		env.Enter(hopFlush)
		l.flush.Step(env, ev, out)
		env.Leave()
		l.afterFlush(env, ev.Now, out)
	case hop == hopLoadHeartbeat:
		env.Enter(hopLoadHeartbeat)
		l.heartbeat.Step(env, ev, out)
		env.Leave()
		l.afterHeartbeat(env, ev.Now, out)
	case hop == hopRangeFinisher:
		env.Enter(hopRangeFinisher)
		l.rangeFinisher.Step(env, ev, out)
		env.Leave()
		l.continueRollback(env, ev.Now, out)
	}
}

func (l *Load) onFact(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch fact := ev.Fact.Value.(type) {
	case *Generation:
		if l.state == loadResting {
			l.onGeneration(env, ev.Now, fact, out)
		}
	case *Closing:
		l.closing = true
	case *Handover:
		if l.state == loadResting {
			l.heartbeat.stop()
			l.state = loadFinished
		}
	case *Abandon:
		l.abandon(env, ev.Now, sm.Failure{Code: sm.FailCancelled}, out)
	}
}

func (l *Load) onGeneration(env *sm.Env, now ports.Instant, g *Generation, out *sm.Effects) {
	l.generation++
	w := collectWrites(&g.View, &Locks{Claims: g.Claims})
	if len(w.keys) == 0 {
		l.flushed = l.generation
		return
	}
	l.extendBounds(&w)
	t := l.commonParams()
	t.deadline, t.excludeTokenWait, t.progressTimeout = g.Deadline, g.Patient, g.Timeout
	l.primaryPending = l.primary == nil && len(w.locked) > 0
	if l.primaryPending {
		l.primary = bytes.Clone(w.keys[w.primary])
	}
	t.primary = l.primary
	if t.primary == nil {
		t.primary = w.keys[0] // this generation locks no key, but the request needs a primary
	}
	if f := checkStart(env, now, &t); f.Failed() {
		l.abandon(env, now, f, out)
		return
	}
	if _, again := slices.BinarySearchFunc(w.keys, l.primary, bytes.Compare); again && l.primaryLocked {
		l.rewrittenAt, l.aliveUntil = now, min(l.aliveUntil, now.Add(t.lockTTL(env)))
	}
	l.state = loadFlushing
	env.Enter(hopFlush)
	l.flush.begin(env, now, t, &w, l.generation, l.params.Workers, l.primaryPending, out)
	env.Leave()
	l.afterFlush(env, now, out)
}

// extendBounds widens minKey and maxKey to cover the keys of w.
func (l *Load) extendBounds(w *writes) {
	first, last := w.keys[0], w.keys[len(w.keys)-1]
	if l.minKey == nil || bytes.Compare(first, l.minKey) < 0 {
		l.minKey = bytes.Clone(first)
	}
	if bytes.Compare(last, l.maxKey) > 0 {
		l.maxKey = bytes.Clone(last)
	}
}

// commonParams returns the transaction's request parameters, without a deadline.
func (l *Load) commonParams() commonParams {
	p := &l.params
	return commonParams{
		startTS: p.StartTS, startedAt: p.Began, deadline: ports.Never, primary: l.primary, attributes: p.Attributes,
		floorTS: p.StartTS, failOnLock: p.FailOnLock, pipelined: true, concurrency: l.concurrency, within: p.Within,
	}
}

// afterFlush starts the heartbeat once the primary is locked, and returns to resting once all keys are locked.
func (l *Load) afterFlush(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if l.state == loadUndoing {
		l.continueRollback(env, now, out)
		return
	}
	if l.primaryPending && !l.flush.primaryPending && l.state == loadFlushing {
		l.primaryPending, l.primaryLocked, l.heartbeat.pushesMinCommitTS = false, true, true
		l.keepAlive(env, now, l.flush.primarySentAt, out)
	}
	switch {
	case l.flush.failure.Failed():
		l.abandon(env, now, l.flush.failure, out)
	case l.flush.Done():
		l.flushed, l.state, l.concurrency = l.generation, loadResting, l.flush.fan.Pace()
		l.needsRollbackRecord = l.needsRollbackRecord || l.flush.common.needsRollbackRecord
		l.flush.reset()
		if l.rewrittenAt != 0 {
			t := l.commonParams()
			l.aliveUntil = l.rewrittenAt.Add(t.lockTTL(env))
			l.broadcastTS = max(l.broadcastTS, l.heartbeat.sentMinCommitTS)
			env.Enter(hopLoadHeartbeat)
			l.heartbeat.onLockRewritten(env, now, l.rewrittenAt, out)
			env.Leave()
			l.rewrittenAt = 0
		}
	}
}

// keepAlive starts the heartbeat of a primary that was locked no earlier than written.
func (l *Load) keepAlive(env *sm.Env, now, written ports.Instant, out *sm.Effects) {
	t := l.commonParams()
	l.aliveUntil, l.heartbeat.aliveUntil = written.Add(t.lockTTL(env)), 0
	env.Enter(hopLoadHeartbeat)
	l.heartbeat.begin(env, now, &t, written, out)
	env.Leave()
}

// afterHeartbeat broadcasts the min_commit_ts that the primary's store has confirmed. If the heartbeat has stopped,
// because the lock is missing or the transaction is too old, it starts the rollback.
func (l *Load) afterHeartbeat(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if l.state == loadUndoing {
		return
	}
	t := l.commonParams()
	if t.outlived(env) { // its reads would miss the writes whose locks have expired
		l.abandon(env, now, t.tooLate(), out)
		return
	}
	if l.heartbeat.Done() {
		f := checkAge(env, t.age(env, now))
		if !f.Failed() {
			f.Code = sm.FailTxnAborted
		}
		l.abandon(env, now, f, out)
		return
	}
	if l.rewrittenAt == 0 {
		l.aliveUntil = max(l.aliveUntil, l.heartbeat.aliveUntil)
	}
	if l.rewrittenAt == 0 && l.heartbeat.minCommitTS > l.broadcastTS {
		l.broadcastTS = l.heartbeat.minCommitTS
		l.flush.broadcast.send(env, now, &t, ports.TxnStatus{MinCommitTS: l.broadcastTS}, out)
	}
}

// abandon starts to roll the transaction back.
func (l *Load) abandon(env *sm.Env, now ports.Instant, f sm.Failure, out *sm.Effects) {
	if l.state == loadUndoing || l.state == loadFinished {
		return
	}
	env.Enter(hopFlush)
	l.flush.cancel(env, &ports.Event{Kind: ports.EventCancel, Now: now}, out)
	env.Leave()
	l.heartbeat.stop()
	l.failure, l.state = f, loadUndoing
	if l.primary == nil || !l.primaryLocked && !l.flush.mayHoldLocks {
		l.state = loadFinished
		return
	}
	extent := l.Extent()
	env.Enter(hopRangeFinisher)
	l.rangeFinisher.rollback(env, now, l.commonParams(), &extent, out)
	env.Leave()
	l.continueRollback(env, now, out)
}

// continueRollback rolls back the secondaries once the primary is rolled back and no flush request is in flight.
func (l *Load) continueRollback(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if l.rangeFinisher.state == rangeLed && l.flush.Done() {
		env.Enter(hopRangeFinisher)
		l.rangeFinisher.finishSecondaries(env, now, out)
		env.Leave()
	}
	if l.rangeFinisher.Done() {
		l.state = loadFinished
	}
}

// CloneInto implements [sm.Cloneable].
func (l *Load) CloneInto(dst *Load) {
	l.flush.CloneInto(&dst.flush)
	l.heartbeat.CloneInto(&dst.heartbeat)
	l.rangeFinisher.CloneInto(&dst.rangeFinisher)
	dst.loadData = l.loadData
}

// Fingerprint implements [sm.Machine].
func (l *Load) Fingerprint(h *sm.Hash) {
	p := &l.params
	h.TS(p.StartTS)
	h.Instant(p.Began)
	h.Attributes(&p.Attributes)
	h.Int(p.Workers)
	h.Bool(p.FailOnLock)
	h.Int(int(p.Within))
	h.Uint(uint64(l.state))
	h.Uint(l.generation)
	h.Uint(l.flushed)
	h.Bool(l.closing)
	h.Bool(l.needsRollbackRecord)
	h.Bytes(l.primary)
	h.Bool(l.primaryLocked)
	h.Bool(l.primaryPending)
	h.Bytes(l.minKey)
	h.Bytes(l.maxKey)
	h.Instant(l.aliveUntil)
	h.Instant(l.rewrittenAt)
	h.TS(l.broadcastTS)
	h.Int(l.concurrency)
	l.failure.Fingerprint(h)
	l.flush.Fingerprint(h)
	l.heartbeat.Fingerprint(h)
	l.rangeFinisher.Fingerprint(h)
}

// String implements [sm.Machine].
func (l *Load) String() string {
	text := fmt.Sprintf("txn.Load %s, generation %d", loadStates[l.state], l.generation)
	switch l.state {
	case loadFlushing:
		return text + ": " + l.flush.String()
	case loadUndoing:
		return text + ": " + l.rangeFinisher.String()
	case loadIdle, loadResting, loadFinished:
	}
	return text
}
