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

// LoadParams say whose writes are carried to the stores.
type LoadParams struct {
	StartTS ports.Timestamp
	// Began is the instant at which the oracle gave StartTS.
	Began      ports.Instant
	Attributes ports.Attributes
	// Workers is the greatest number of requests that are under way.
	Workers int
	// FailOnLock makes the lock of a transaction that is alive a conflict.
	FailOnLock bool
}

// Load is the root machine that carries the writes of a pipelined transaction to the stores while the transaction
// grows, and keeps its locks alive. It runs without a caller, and learns what to do:
//
//	idle ──Start──▶ resting ◀──every key is locked── flushing ──┐
//	                │  │ └──────────Generation────────▶ │       │
//	        Handover│  └──Abandon, Cancel──▶ undoing ◀─┴failure┘
//	                ▼                          │
//	             finished ◀──no lock is left───┘
//
// One generation is flushed at a time, so that a store has seen all earlier writes of a key when it gets the next one.
// A transaction that cannot be committed any more, for whatever reason, is rolled back at once, the primary first. The
// [Commit] of the transaction takes over from the machine. Not safe for concurrent use.
type Load struct {
	loading
	flush flush
	beat  heartbeat
	area  rangeSweep
}

// loading is what a Load is about, apart from its children.
type loading struct {
	params LoadParams
	state  loadState
	// generation is the number of the last one that was begun, flushed that of the last one whose keys are all locked.
	generation, flushed uint64
	// closing: the transaction is being committed.
	closing bool
	// primary is nil as long as no generation has a key to lock. locked: its lock is there. leading: the present
	// generation has it.
	primary         []byte `fp:"shared"`
	locked, leading bool
	// least and greatest are the bounds of all keys.
	least, greatest []byte `fp:"shared"`
	// alive is the instant until which the lock of the primary lives at least. rewritten is when the present generation
	// began, if it writes the primary again, else 0: that gives the lock another life, perhaps after later heartbeats.
	alive, rewritten ports.Instant
	// told is the least commit timestamp that the stores know.
	told ports.Timestamp
	// pace is that of the last generation.
	pace    int
	failure sm.Failure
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

// The addresses of the children.
const (
	hopFlush = 1 + iota
	hopLoadBeat
	hopArea
)

// Generation tells a [Load] to flush writes. It must rest. All memory is borrowed until the machine has flushed them,
// or has failed and is Done.
type Generation struct {
	View     buffer.View
	Deadline ports.Instant
	// Patient: the time in which requests wait for tokens of the resource group is added to the deadline.
	Patient bool
	// Timeout, if not 0, moves the deadline to so long after the last batch that was locked.
	Timeout time.Duration
}

// Closing tells a [Load] that the transaction is being committed: a cancel of the machine does not abort it any more.
type Closing struct{}

// Handover tells a [Load] that a [Commit] goes on from here.
type Handover struct{}

// Abandon tells a [Load] to roll the transaction back.
type Abandon struct{}

// Init prepares the machine; EventStart begins it.
func (l *Load) Init(p LoadParams) { *l = Load{loading: loading{params: p}} }

// Flushed returns the number of generations whose keys are all locked.
func (l *Load) Flushed() uint64 { return l.flushed }

// Alive returns the instant until which the lock of the primary lives at least, 0 if it is not locked.
func (l *Load) Alive() ports.Instant { return l.alive }

// Failure returns why the transaction cannot be committed; no failure as long as it can.
func (l *Load) Failure() *sm.Failure { return &l.failure }

// Ended reports that the transaction has ended for others: its primary is rolled back, or was never locked, or nothing
// more can be done.
func (l *Load) Ended() bool {
	return l.state == loadFinished || l.state == loadUndoing && l.area.state > rangeSweepLeading
}

// Extent returns what is locked. The primary is nil if nothing is.
func (l *Load) Extent() Flushed {
	if l.least == nil {
		return Flushed{}
	}
	return Flushed{
		Primary: l.primary, Range: ports.KeyRange{Start: l.least, End: append(slices.Clip(l.greatest), 0)},
		Stores: slices.Clone(l.flush.stores.stores), Alive: l.alive,
	}
}

// Trouble returns why locks of a transaction that was rolled back may be left; nil if none are.
func (l *Load) Trouble() *sm.Failure {
	return l.area.failure.OrNil()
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
	case hop == hopLoadBeat:
		env.Enter(hopLoadBeat)
		l.beat.Step(env, ev, out)
		env.Leave()
		l.afterBeat(env, ev.Now, out)
	case hop == hopArea:
		env.Enter(hopArea)
		l.area.Step(env, ev, out)
		env.Leave()
		l.undo(env, ev.Now, out)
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
			l.beat.stop()
			l.state = loadFinished
		}
	case *Abandon:
		l.abandon(env, ev.Now, sm.Failure{Code: sm.FailCancelled}, out)
	}
}

func (l *Load) onGeneration(env *sm.Env, now ports.Instant, g *Generation, out *sm.Effects) {
	l.generation++
	w := collect(&g.View, &Locks{})
	if len(w.keys) == 0 {
		l.flushed = l.generation
		return
	}
	l.extend(&w)
	t := l.terms()
	t.deadline, t.patient, t.timeout = g.Deadline, g.Patient, g.Timeout
	if l.leading = l.primary == nil && len(w.locked) > 0; l.leading {
		l.primary = bytes.Clone(w.keys[w.primary])
	}
	if t.primary = l.primary; t.primary == nil {
		t.primary = w.keys[0] // nothing is locked, but stores demand one
	}
	if f := admit(env, now, &t); f.Failed() {
		l.abandon(env, now, f, out)
		return
	}
	if _, again := slices.BinarySearchFunc(w.keys, l.primary, bytes.Compare); again && l.locked {
		l.rewritten, l.alive = now, min(l.alive, now.Add(t.life(env)))
	}
	l.state = loadFlushing
	env.Enter(hopFlush)
	l.flush.begin(env, now, t, &w, l.generation, l.params.Workers, l.leading, out)
	env.Leave()
	l.afterFlush(env, now, out)
}

// extend widens the bounds.
func (l *Load) extend(w *writes) {
	first, last := w.keys[0], w.keys[len(w.keys)-1]
	if l.least == nil || bytes.Compare(first, l.least) < 0 {
		l.least = bytes.Clone(first)
	}
	if bytes.Compare(last, l.greatest) > 0 {
		l.greatest = bytes.Clone(last)
	}
}

// terms are those of requests that have no time limit of their own.
func (l *Load) terms() terms {
	p := &l.params
	return terms{
		start: p.StartTS, began: p.Began, deadline: ports.Never, primary: l.primary, attributes: p.Attributes,
		floor: p.StartTS, failOnLock: p.FailOnLock, pipelined: true, pace: l.pace,
	}
}

// afterFlush keeps the primary alive as soon as it is locked, and rests when all keys are.
func (l *Load) afterFlush(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if l.state == loadUndoing {
		l.undo(env, now, out)
		return
	}
	if l.leading && !l.flush.leads && l.state == loadFlushing {
		l.leading, l.locked, l.beat.lifts = false, true, true
		l.keepAlive(env, now, l.flush.ledAt, out)
	}
	switch {
	case l.flush.failure.Failed():
		l.abandon(env, now, l.flush.failure, out)
	case l.flush.Done():
		l.flushed, l.state, l.pace = l.generation, loadResting, l.flush.fan.Pace()
		l.flush.reset()
		if l.rewritten != 0 {
			t := l.terms()
			l.alive = l.rewritten.Add(t.life(env))
			env.Enter(hopLoadBeat)
			l.beat.rewritten(env, now, l.rewritten, out)
			env.Leave()
			l.rewritten = 0
		}
	}
}

// keepAlive begins the heartbeats of a primary that was locked at an instant or later.
func (l *Load) keepAlive(env *sm.Env, now, written ports.Instant, out *sm.Effects) {
	t := l.terms()
	l.alive, l.beat.alive = written.Add(t.life(env)), 0
	env.Enter(hopLoadBeat)
	l.beat.begin(env, now, &t, written, out)
	env.Leave()
}

// afterBeat tells the stores from when on the transaction may be committed, once its primary says so, and gives up a
// transaction whose primary is gone.
func (l *Load) afterBeat(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if l.state == loadUndoing {
		return
	}
	if l.beat.Done() {
		t := l.terms()
		f := tooOld(env, t.age(env, now))
		if !f.Failed() {
			f.Code = sm.FailTxnAborted
		}
		l.abandon(env, now, f, out)
		return
	}
	if l.rewritten == 0 {
		l.alive = max(l.alive, l.beat.alive)
	}
	if l.beat.lifted > l.told {
		l.told = l.beat.lifted
		t := l.terms()
		l.flush.stores.tell(env, now, &t, ports.TxnStatus{MinCommitTS: l.told}, out)
	}
}

// abandon begins to roll the transaction back.
func (l *Load) abandon(env *sm.Env, now ports.Instant, f sm.Failure, out *sm.Effects) {
	if l.state == loadUndoing || l.state == loadFinished {
		return
	}
	env.Enter(hopFlush)
	l.flush.cancel(env, &ports.Event{Kind: ports.EventCancel, Now: now}, out)
	env.Leave()
	l.beat.stop()
	l.failure, l.state = f, loadUndoing
	if l.primary == nil || !l.locked && !l.flush.held {
		l.state = loadFinished
		return
	}
	extent := l.Extent()
	env.Enter(hopArea)
	l.area.rollback(env, now, l.terms(), &extent, out)
	env.Leave()
	l.undo(env, now, out)
}

// undo goes on to all locks when the primary is rolled back and no request is under way that could still lock a key.
func (l *Load) undo(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if l.area.state == rangeSweepLed && l.flush.Done() {
		env.Enter(hopArea)
		l.area.spread(env, now, out)
		env.Leave()
	}
	if l.area.Done() {
		l.state = loadFinished
	}
}

// CloneInto implements [sm.Cloneable].
func (l *Load) CloneInto(dst *Load) {
	l.flush.CloneInto(&dst.flush)
	l.beat.CloneInto(&dst.beat)
	l.area.CloneInto(&dst.area)
	dst.loading = l.loading
}

// Fingerprint implements [sm.Machine].
func (l *Load) Fingerprint(h *sm.Hash) {
	p := &l.params
	h.TS(p.StartTS)
	h.Instant(p.Began)
	h.Attributes(&p.Attributes)
	h.Int(p.Workers)
	h.Bool(p.FailOnLock)
	h.Uint(uint64(l.state))
	h.Uint(l.generation)
	h.Uint(l.flushed)
	h.Bool(l.closing)
	h.Bytes(l.primary)
	h.Bool(l.locked)
	h.Bool(l.leading)
	h.Bytes(l.least)
	h.Bytes(l.greatest)
	h.Instant(l.alive)
	h.Instant(l.rewritten)
	h.TS(l.told)
	h.Int(l.pace)
	l.failure.Fingerprint(h)
	l.flush.Fingerprint(h)
	l.beat.Fingerprint(h)
	l.area.Fingerprint(h)
}

// String implements [sm.Machine].
func (l *Load) String() string {
	text := fmt.Sprintf("txn.Load %s, generation %d", loadStates[l.state], l.generation)
	switch l.state {
	case loadFlushing:
		return text + ": " + l.flush.String()
	case loadUndoing:
		return text + ": " + l.area.String()
	case loadIdle, loadResting, loadFinished:
	}
	return text
}
