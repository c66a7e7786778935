package read

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/rows"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Buffered is the root machine that reads a pipelined transaction's own flushed writes (TiKV: BufferBatchGet). Other
// transactions cannot see these writes.
//
//	idle ──Start──▶ working ──all read, failure, cancel──▶ finished
//
// It reads only the transaction's own locks, so it never resolves a lock.
type Buffered struct {
	bufferedData
	fan fanout.Engine[bufferedRequest]
}

type bufferedData struct {
	keys       [][]byte `fp:"shared"`
	startTS    ports.Timestamp
	attributes ports.Attributes
	deadline   ports.Instant
	state      bufferedState
	pairs      []ports.KV
	failure    sm.Failure
}

// bufferedRequest is a worker's request, which is rebuilt for each attempt.
type bufferedRequest struct {
	ports.BufferBatchGetRequest `fp:"-"`
}

type bufferedState uint8

const (
	bufferedIdle bufferedState = iota
	bufferedWorking
	bufferedFinished
)

var bufferedStates = [...]string{"idle", "working", "finished"}

// Init prepares a read of keys, which must be sorted, distinct and non-empty. They are borrowed until the machine is
// Done.
func (m *Buffered) Init(keys [][]byte, startTS ports.Timestamp, a ports.Attributes, deadline ports.Instant) {
	m.bufferedData = bufferedData{keys: keys, startTS: startTS, attributes: a, deadline: deadline}
	m.fan.Start(keys, hopWorkers)
}

// Pairs returns the flushed pairs in key order. A deletion and the put of an empty value both appear as an empty value.
// The caller owns the memory.
func (m *Buffered) Pairs() []ports.KV { return m.pairs }

// Failure returns the reason why the read failed, or the zero Failure.
func (m *Buffered) Failure() *sm.Failure { return &m.failure }

// Done implements [sm.Machine].
func (m *Buffered) Done() bool { return m.state == bufferedFinished }

// Step implements [sm.Machine].
func (m *Buffered) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("read.Buffered", bufferedStates[m.state], ev.Kind)
	switch {
	case m.state == bufferedIdle && ev.Kind == ports.EventStart:
		m.state = bufferedWorking
		m.advance(env, ev.Now, out)
	case m.state != bufferedWorking:
	case ev.Kind == ports.EventCancel:
		f := sm.Failure{Code: sm.FailCancelled}
		m.fan.Cancel(env, ev, &f, out)
		m.complete(f, out)
	default:
		if i := m.fan.Step(env, ev, out); i >= 0 {
			m.onCallState(env, ev.Now, i, out)
		}
		m.advance(env, ev.Now, out)
	}
}

func (m *Buffered) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	rules := fanout.Rules{
		Call: route.Spec{Verb: ports.VerbBufferBatchGet, Deadline: m.deadline, Attributes: m.attributes},
		Keys: env.Knobs.BatchGetKeys, Bytes: env.Knobs.BatchKeyBytes, Within: true,
	}
	for m.state == bufferedWorking {
		i := m.fan.Next(env, now, &rules, out)
		if i < 0 {
			break
		}
		m.onCallState(env, now, i, out)
	}
	switch f := m.fan.Failure(); {
	case m.state != bufferedWorking:
	case f.Failed():
		m.complete(f.Get(), out)
	case m.fan.Done():
		slices.SortFunc(m.pairs, func(a, b ports.KV) int { return bytes.Compare(a.Key, b.Key) })
		m.complete(sm.Failure{}, out)
	}
}

func (m *Buffered) onCallState(env *sm.Env, now ports.Instant, i int, out *sm.Effects) {
	w := m.fan.Worker(i)
	switch w.Call.State() {
	case route.Idle, route.Waiting:
	case route.Ready:
		// At other isolation levels, TiKV rejects the request if an in-flight prewrite holds a memory lock (tikv:
		// src/storage/mod.rs, prepare_snap_ctx).
		w.Call.Header().Isolation = ports.IsolationRC
		w.Data.BufferBatchGetRequest = ports.BufferBatchGetRequest{Keys: w.Batch.Keys, StartTS: m.startTS}
		m.fan.Send(env, now, i, &w.Data.BufferBatchGetRequest, out)
	case route.Finished:
		switch r := w.Call.Result(); r.Kind {
		case route.Replied:
			if f := m.copyPairs(&w.Batch, r.Reply); f.Failed() {
				m.complete(f, out)
				return
			}
			m.fan.Release(i)
		case route.Regroup:
			m.fan.Regroup(i)
		case route.Failed:
			m.complete(r.Failure, out)
		}
	}
}

// copyPairs validates a reply and copies its pairs.
func (m *Buffered) copyPairs(b *fanout.Batch, reply ports.Reply) sm.Failure {
	r, ok := reply.(*ports.BufferBatchGetReply)
	switch {
	case !ok:
		return protocolFailure("unexpected response type for BufferBatchGet")
	case r.Err != nil:
		return keyErrorFailure(r.Err)
	}
	size := 0
	for i := range r.Pairs {
		size += len(r.Pairs[i].Value)
	}
	memory := make([]byte, 0, size)
	for i := range r.Pairs {
		p := &r.Pairs[i]
		if p.Err != nil {
			return keyErrorFailure(p.Err)
		}
		at, found := rows.Find(b.Keys, p.Key)
		if !found {
			return protocolFailure("BufferBatchGet response has a key that was not requested")
		}
		kv := ports.KV{Key: b.Keys[at]}
		kv.Value, memory = rows.Carve(memory, p.Value)
		m.pairs = append(m.pairs, kv)
	}
	return sm.Failure{}
}

func (m *Buffered) complete(f sm.Failure, out *sm.Effects) {
	m.failure, m.state = f, bufferedFinished
	out.Answer()
}

// CloneInto implements [sm.Cloneable].
func (m *Buffered) CloneInto(dst *Buffered) {
	m.fan.CloneInto(&dst.fan)
	dst.bufferedData = m.bufferedData
	dst.pairs = clonePairs(m.pairs)
}

// Fingerprint implements [sm.Machine].
func (m *Buffered) Fingerprint(h *sm.Hash) {
	h.Keys(m.keys)
	h.TS(m.startTS)
	h.Attributes(&m.attributes)
	h.Instant(m.deadline)
	h.Uint(uint64(m.state))
	hashPairs(h, m.pairs)
	m.failure.Fingerprint(h)
	m.fan.Fingerprint(h)
}

// String implements [sm.Machine].
func (m *Buffered) String() string {
	return "read.Buffered " + bufferedStates[m.state] + m.fan.String()
}
