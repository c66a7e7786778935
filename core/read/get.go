package read

import (
	"slices"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Get reads one key at a timestamp; ports.MaxTimestamp reads its newest version.
//
//	idle ──Start──▶ reading ──lock──▶ resolving
//	                  │  ▲               │  │
//	                  │  └───resolved────┘  │ unresolvable, cancel
//	            value ▼                     │
//	               checking the safe point  │
//	                  ▼                     │
//	               finished ◀───────────────┘
type Get struct {
	reader
	request ports.GetRequest `fp:"shared"`
	// firstLockTS is the start_ts of the first lock that the read met. bypassed lists the transactions of later locks,
	// which a read at MaxTimestamp may ignore; see onLocked.
	firstLockTS ports.Timestamp
	bypassed    []ports.Timestamp
	value       []byte
	found       bool
	// commitTS is the value's commit_ts if Options.CommitTS is set.
	commitTS ports.Timestamp
}

// Init prepares a read of key, which is borrowed until the machine is Done.
func (m *Get) Init(key []byte, ts ports.Timestamp, opt Options, deadline ports.Instant) {
	if m.state != readerIdle { // a machine that never started has no state to clear
		*m = Get{}
	}
	m.readTS, m.options, m.deadline = ts, opt, deadline
	if ts == ports.MaxTimestamp {
		// Only the leader can safely ignore locks for a read at MaxTimestamp (tikv: txn_types/src/lock.rs,
		// check_ts_conflict_si).
		m.options.Attributes.Replicas = nil
	}
	m.request.Key, m.request.TS, m.request.NeedCommitTS = key, ts, opt.CommitTS
}

// Value returns the value and whether the key exists. The caller owns the value, which is not nil if the key exists.
func (m *Get) Value() ([]byte, bool) {
	if m.failure.Failed() {
		return nil, false
	}
	return m.value, m.found
}

// CommitTS returns the value's commit_ts if Options.CommitTS is set.
func (m *Get) CommitTS() ports.Timestamp { return m.commitTS }

// Failure returns the reason why the read failed, or the zero Failure.
func (m *Get) Failure() *sm.Failure { return &m.failure }

// Done implements [sm.Machine].
func (m *Get) Done() bool { return m.state == readerFinished }

// Step implements [sm.Machine].
func (m *Get) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("read.Get", readerStates[m.state], ev.Kind)
	m.run(m, env, ev, out)
}

func (m *Get) start(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if !m.readTS.Readable() {
		m.complete(sm.Failure{Code: sm.FailMisuse, Text: "no read timestamp"}, out)
		return
	}
	m.route(env, now, ports.VerbGet, route.ByKey, m.request.Key, out)
}

func (m *Get) onReady(env *sm.Env, now ports.Instant, out *sm.Effects) {
	hdr := m.call.Header()
	FillHeader(hdr, &m.options, m.readTS, &m.resolver)
	if len(m.bypassed) > 0 {
		hdr.ResolvedLocks = slices.Concat(hdr.ResolvedLocks, m.bypassed)
	}
	m.send(env, now, &m.request, out)
}

func (m *Get) onResponse(env *sm.Env, now ports.Instant, reply ports.Reply, out *sm.Effects) {
	if reply, ok := reply.(*ports.GetReply); ok {
		m.onReply(env, now, reply, out)
		return
	}
	m.complete(protocolFailure("unexpected response type for Get"), out)
}

func (m *Get) onReply(env *sm.Env, now ports.Instant, reply *ports.GetReply, out *sm.Effects) {
	switch {
	case reply.Err != nil && reply.Err.Kind == ports.KeyLocked:
		m.onLocked(env, now, &reply.Err.Lock, out)
		return
	case reply.Err != nil:
		m.complete(keyErrorFailure(reply.Err), out)
		return
	case !reply.NotFound:
		// Only not_found means that the key is absent; a value may be empty (tikv: src/server/service/kv.rs, future_get).
		if m.options.CommitTS && reply.CommitTS == 0 {
			m.complete(commitTSUnsupported(), out)
			return
		}
		m.found, m.commitTS = true, reply.CommitTS
		m.value = reply.Value
		if !reply.Owned || m.value == nil {
			m.value = append(make([]byte, 0, len(reply.Value)), reply.Value...)
		}
	}
	m.checkSafePoint(env, now, out)
}

// onLocked handles a lock. A read at MaxTimestamp waits only for the first transaction that it meets. Any other
// transaction's lock was written after the read began, so the read can be ordered before that transaction (client-go:
// KVSnapshot.get).
func (m *Get) onLocked(env *sm.Env, now ports.Instant, l *ports.Lock, out *sm.Effects) {
	switch {
	case m.firstLockTS == 0 && len(l.Shared) == 0:
		m.firstLockTS = l.StartTS
	case m.readTS == ports.MaxTimestamp && m.firstLockTS != l.StartTS && len(l.Shared) == 0:
		env.Enter(hopCall)
		if slices.Contains(m.bypassed, l.StartTS) {
			// The store returned the lock although the request listed it as resolved, so back off.
			m.call.Pause(env, now, backoff.TxnLockFast, 0, out)
		} else {
			m.bypassed = append(m.bypassed, l.StartTS)
			m.call.Again(env, now, out)
		}
		env.Leave()
		return
	}
	m.resolve(env, now, []ports.Lock{*l}, true, out)
}

// CloneInto implements [sm.Cloneable].
func (m *Get) CloneInto(dst *Get) {
	r := dst.reader
	m.reader.cloneInto(&r)
	*dst = *m
	dst.reader = r
	dst.bypassed = slices.Clone(m.bypassed)
	dst.value = slices.Clone(m.value)
}

// Fingerprint implements [sm.Machine].
func (m *Get) Fingerprint(h *sm.Hash) {
	m.reader.fingerprint(h)
	h.Bytes(m.request.Key)
	h.TS(m.request.TS)
	h.Bool(m.request.NeedCommitTS)
	h.TS(m.firstLockTS)
	h.Timestamps(m.bypassed)
	h.Bytes(m.value)
	h.Bool(m.found)
	h.TS(m.commitTS)
}

// String implements [sm.Machine].
func (m *Get) String() string { return m.describe("read.Get") }
