package read

import (
	"slices"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/lock"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/rows"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// BatchGet reads many keys at a timestamp.
//
//	idle ──Start──▶ working ──all read──▶ checking the safe point ──▶ finished
//	                   └──────────────failure, cancel────────────────────▲
//
// While it works, an engine spreads the keys over regions. Some of the keys that a worker
// has asked for can be locked:
//
//	reading ──some keys locked──▶ locked ──next round──▶ resolving ──those keys again──▶ reading
//
// One resolver serves all workers: while it is at work, the locks that others meet
// wait for its next round.
type BatchGet struct {
	keys     [][]byte `fp:"shared"`
	ts       ports.Timestamp
	options  Options
	deadline ports.Instant
	state    batchState

	fan fanout.Engine[batchGetRequest]
	// locked are the workers whose locks, in met, wait for the next round, resolving those
	// whose locks are in the present one.
	locked, resolving fanout.Set
	met               []ports.Lock
	locks             lock.Resolver

	// pairs has a place for each key until the answer, and memory room for values.
	pairs  []ports.KV
	memory []byte `fp:"-"`
	// committed are the commit timestamps of the pairs, one for one, if the options ask for them.
	committed []ports.Timestamp
	// safePoint finds out in the end whether garbage collection has left holes.
	safePoint gc.Check
	failure   sm.Failure
}

// batchGetRequest is filled in for each attempt anew.
type batchGetRequest struct {
	ports.BatchGetRequest `fp:"-"`
}

type batchState uint8

const (
	batchIdle batchState = iota
	batchWorking
	batchChecking
	batchFinished
)

var batchStates = [...]string{"idle", "working", "checking", "finished"}

// Init prepares a read of keys, which are sorted, distinct, not empty, and borrowed
// until the answer.
func (m *BatchGet) Init(keys [][]byte, ts ports.Timestamp, opt Options, deadline ports.Instant) {
	*m = BatchGet{keys: keys, ts: ts, options: opt, deadline: deadline, fan: m.fan, pairs: rows.Recycle(m.pairs)}
	m.fan.Start(keys, hopWorkers)
}

// Forget drops what the machine was given and what it found, and keeps memory of its
// own for the next Init. The machine must be done, or never started.
func (m *BatchGet) Forget() {
	m.fan.Forget()
	*m = BatchGet{fan: m.fan, pairs: rows.Recycle(m.pairs)}
}

// Pairs returns what was found, in the order of the keys; absent keys have no pair.
// The list is valid until Forget. The keys are those that Init was given, the values
// belong to the caller. Values share pieces of memory: one that is kept keeps others.
func (m *BatchGet) Pairs() []ports.KV {
	if m.failure.Failed() || m.state == batchWorking || m.state == batchChecking {
		return nil
	}
	return m.pairs
}

// CommitTS returns when the values of the pairs were committed, if the options ask for it.
func (m *BatchGet) CommitTS() []ports.Timestamp { return m.committed }

// Failure returns why it failed; the zero failure if it did not.
func (m *BatchGet) Failure() *sm.Failure { return &m.failure }

// Done implements [sm.Machine].
func (m *BatchGet) Done() bool { return m.state == batchFinished }

// Step implements [sm.Machine].
func (m *BatchGet) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("read.BatchGet", batchStates[m.state], ev.Kind)
	switch m.state {
	case batchIdle:
		if ev.Kind == ports.EventStart {
			m.start(env, ev.Now, out)
		}
	case batchWorking:
		m.onWorking(env, ev, out)
	case batchChecking:
		m.onChecking(env, ev, out)
	case batchFinished:
	}
}

func (m *BatchGet) start(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch {
	case !m.ts.Readable() || m.ts == ports.MaxTimestamp:
		m.answer(sm.Failure{Code: sm.FailMisuse, Text: "no timestamp that a batch get can read at"}, out)
		return
	case len(m.keys) > 0 && len(m.keys[0]) == 0:
		m.answer(sm.Failure{Code: sm.FailMisuse, Text: "empty key"}, out)
		return
	}
	m.state = batchWorking
	m.pairs = slices.Grow(m.pairs[:0], len(m.keys))[:len(m.keys)]
	if m.options.CommitTS {
		m.committed = make([]ports.Timestamp, len(m.keys))
	}
	m.advance(env, now, out)
}

func (m *BatchGet) onWorking(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventCancel {
		m.cancel(env, ev, out)
		return
	}
	if env.Hop(ev) == hopLocks {
		env.Enter(hopLocks)
		m.locks.Step(env, ev, out)
		env.Leave()
	} else if i := m.fan.Step(env, ev, out); i >= 0 {
		m.onCallState(env, ev.Now, i, out)
	}
	m.advance(env, ev.Now, out)
}

// advance reads and resolves as far as it gets, and answers when all keys are read.
func (m *BatchGet) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	rules := fanout.Rules{
		Call: route.Spec{
			Verb: ports.VerbBatchGet, Deadline: m.deadline, Attributes: m.options.Attributes,
		},
		Keys: env.Knobs.BatchGetKeys, Bytes: env.Knobs.BatchKeyBytes, Within: true,
	}
	for m.state == batchWorking {
		if i := m.fan.Next(env, now, &rules, out); i >= 0 {
			m.onCallState(env, now, i, out)
		} else if f := m.fan.Failure(); f.Failed() {
			m.answer(f.Get(), out)
		} else if !m.resolve(env, now, out) {
			break
		}
	}
	if m.state == batchWorking && m.fan.Done() {
		m.succeed(env, now, out)
	}
}

// succeed answers with what was read, if the garbage collector has not passed the
// timestamp of the read.
func (m *BatchGet) succeed(env *sm.Env, now ports.Instant, out *sm.Effects) {
	m.state = batchChecking
	env.Enter(hopSafePoint)
	m.safePoint.Start(env, now, m.ts, m.deadline, out)
	env.Leave()
	if m.safePoint.Done() {
		m.answer(m.safePoint.Failure(), out)
	}
}

func (m *BatchGet) onChecking(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch hop := env.Hop(ev); {
	case ev.Kind == ports.EventCancel:
		m.answer(m.safePoint.Failure(), out)
	case hop == hopSafePoint:
		env.Enter(hopSafePoint)
		m.safePoint.Step(env, ev, out)
		env.Leave()
		if m.safePoint.Done() {
			m.answer(m.safePoint.Failure(), out)
		}
	}
}

// onCallState acts on the state of a worker's call.
func (m *BatchGet) onCallState(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := m.fan.Worker(i)
	switch w.Call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		req := &w.Data.BatchGetRequest
		*req = ports.BatchGetRequest{Keys: w.Batch.Keys, TS: m.ts, NeedCommitTS: m.options.CommitTS}
		m.options.label(w.Call.Header(), &m.locks)
		m.fan.Send(env, now, i, req, out)
	case route.Finished:
		switch r := w.Call.Result(); r.Kind {
		case route.Replied:
			m.onReply(i, r.Reply, out)
		case route.Regroup:
			m.fan.Regroup(i)
		case route.Failed:
			m.answer(r.Failure, out)
		}
	}
}

// await lets a worker wait for the resolver's next round.
func (m *BatchGet) await(i int, met []ports.Lock) {
	m.locked.Add(i)
	for i := range met {
		m.met = append(m.met, met[i].Clone())
	}
}

// resolve begins or ends a round for the locks that were met, if it can.
func (m *BatchGet) resolve(env *sm.Env, now ports.Instant, out *sm.Effects) bool {
	switch {
	case m.resolving.Empty() && len(m.met) > 0:
		m.resolving, m.locked = m.locked, fanout.Set{}
		env.Enter(hopLocks)
		m.locks.Start(env, now, lock.Spec{
			Purpose: lock.Read, CallerTS: m.ts, Records: m.options.CommitTS, Attributes: m.options.Attributes,
			Deadline: m.deadline,
		}, m.met, out)
		env.Leave()
		m.met = m.met[:0]
		return true
	case m.resolving.Empty() || !m.locks.Resolved():
		return false
	}
	workers, result := m.resolving, m.locks.Result()
	m.resolving = fanout.Set{}
	if result.Failure.Failed() {
		m.answer(result.Failure, out)
		return true
	}
	for i := workers.Next(0); i >= 0 && m.state == batchWorking; i = workers.Next(i + 1) {
		m.fan.Enter(env, i)
		repeat(env, now, &m.fan.Worker(i).Call, result, out)
		env.Leave()
		m.onCallState(env, now, i, out)
	}
	return true
}

// cancel answers because the caller has gone. The failure has the attempts of the worker that made most: a cancel is
// how a caller's own deadline comes.
func (m *BatchGet) cancel(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	f := sm.Failure{Code: sm.FailCancelled}
	m.fan.Cancel(env, ev, &f, out)
	if !m.resolving.Empty() {
		env.Enter(hopLocks)
		m.locks.Step(env, ev, out)
		env.Leave()
		f.Join(&m.locks.Result().Failure)
	}
	m.answer(f, out)
}

// answer releases the caller, which ends the read.
func (m *BatchGet) answer(f sm.Failure, out *sm.Effects) {
	m.failure = f
	if !m.locks.Resolved() {
		m.locks.Cancel(out)
	}
	n := 0
	for i := range m.pairs {
		if m.pairs[i].Key != nil {
			if n < i {
				m.pairs[n] = m.pairs[i]
			}
			if m.committed != nil {
				m.committed[n] = m.committed[i]
			}
			n++
		}
	}
	clear(m.pairs[n:])
	m.pairs, m.committed = m.pairs[:n], m.committed[:min(n, len(m.committed))]
	m.state = batchFinished
	out.Answer()
}

// CloneInto implements [sm.Cloneable].
func (m *BatchGet) CloneInto(dst *BatchGet) {
	fan, locks := dst.fan, dst.locks
	m.fan.CloneInto(&fan)
	m.locks.CloneInto(&locks)
	*dst = *m
	dst.fan, dst.locks = fan, locks
	dst.met = slices.Clone(m.met)
	for i := range dst.met {
		dst.met[i] = m.met[i].Clone()
	}
	dst.pairs, dst.memory, dst.committed = clonePairs(m.pairs), nil, slices.Clone(m.committed)
}

// Fingerprint implements [sm.Machine].
func (m *BatchGet) Fingerprint(h *sm.Hash) {
	h.Keys(m.keys)
	h.TS(m.ts)
	m.options.fingerprint(h)
	h.Instant(m.deadline)
	h.Uint(uint64(m.state))
	m.fan.Fingerprint(h)
	m.locked.Fingerprint(h)
	m.resolving.Fingerprint(h)
	h.Int(len(m.met))
	for i := range m.met {
		h.Lock(&m.met[i])
	}
	m.locks.Fingerprint(h)
	hashPairs(h, m.pairs)
	h.Timestamps(m.committed)
	m.safePoint.Fingerprint(h)
	m.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (m *BatchGet) String() string {
	s := "read.BatchGet " + batchStates[m.state] + m.fan.String()
	if !m.locks.Resolved() {
		s += "; " + m.locks.String()
	}
	return s
}
