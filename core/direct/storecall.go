package direct

import (
	"bytes"
	"fmt"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// StoreSpec describes the request of a [StoreCall]. Its memory is borrowed until the machine is Done.
type StoreSpec struct {
	Store  ports.StoreID
	Method string
	Data   []byte `fp:"shared"`
	// Stream opens a server stream.
	Stream   bool
	Deadline ports.Instant
	// FollowMove asks PD for the store's address if the cached one cannot be reached, and tries a new address once.
	FollowMove bool
}

// StoreCall sends an opaque request to a store, once. For a stream it answers its caller with each message, and
// receives the next message at the next EventStart.
//
//	idle ──Start──▶ resolving ──Tell──▶ receiving ──reply of a unary call, end, failure──▶ finished
//	  └──the store is cached──────────────▲  │ ▲
//	                                 message ▼ │ Start
//	                                        yielded
//
//	receiving ──Unsent, with FollowMove──▶ verifying ──a new address──▶ receiving
//	                                           └──otherwise──▶ finished
type StoreCall struct {
	spec    StoreSpec
	state   storeState
	gen     uint32
	request ports.OpaqueRequest `fp:"-"`
	// store is the store cache's entry at the time of the request.
	store  *sm.Store `fp:"shared"`
	stream sm.Stream
	// arrived is true if the store may have executed the request. received is true once it has replied.
	arrived, received bool
	message           []byte `fp:"-"`
	failure           sm.Failure
}

type storeState uint8

const (
	storeIdle storeState = iota
	storeResolving
	storeReceiving
	storeYielded
	storeVerifying
	storeFinished
)

var storeStates = [...]string{"idle", "resolving", "receiving", "yielded", "verifying", "finished"}

// Init prepares the machine, and EventStart starts it.
func (m *StoreCall) Init(spec StoreSpec) { *m = StoreCall{spec: spec} }

// Message returns the last reply, which the caller owns.
func (m *StoreCall) Message() []byte { return m.message }

// Yielded reports whether the machine has a message of its stream, and waits for its caller.
func (m *StoreCall) Yielded() bool { return m.state == storeYielded }

// SetDeadline sets the deadline of the next receive.
func (m *StoreCall) SetDeadline(at ports.Instant) { m.spec.Deadline = at }

// Stop finishes a machine that is idle or has yielded. The runner cancels the stream of a finished operation.
func (m *StoreCall) Stop() { m.state = storeFinished }

// Failure returns why the call or the stream has failed.
func (m *StoreCall) Failure() *sm.Failure { return &m.failure }

// MayBeApplied reports whether the store may have executed the request.
func (m *StoreCall) MayBeApplied() bool { return m.arrived || m.state == storeReceiving }

// Done implements [sm.Machine].
func (m *StoreCall) Done() bool { return m.state == storeFinished }

// Step implements [sm.Machine].
func (m *StoreCall) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	before := m.state
	if m.step(env, ev, out); m.state != before && (m.Yielded() || m.Done()) {
		out.Answer()
	}
}

// step is Step without the answer to the caller, for a parent machine.
func (m *StoreCall) step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("direct.StoreCall", storeStates[m.state], ev.Kind)
	awaited := m.gen != 0 && ev.Tok.Gen == m.gen
	switch {
	case m.state == storeFinished:
	case m.state == storeIdle:
		if ev.Kind == ports.EventStart {
			m.resolve(env, ev.Now, out)
		}
	case ev.Kind == ports.EventCancel:
		m.arrived = m.arrived || m.state == storeReceiving
		m.fail(sm.Failure{Code: sm.FailCancelled})
	case m.state == storeYielded:
		if ev.Kind == ports.EventStart {
			m.state, m.message = storeReceiving, nil
			out.More(m.token(env), m.stream, m.spec.Deadline)
		}
	case !awaited:
	case m.state == storeResolving:
		if ev.Kind == ports.EventTell {
			m.onResolved(env, ev, out)
		}
	case m.state == storeVerifying:
		if ev.Kind == ports.EventTell {
			m.onVerified(env, ev.Now, out)
		}
	case ev.Kind == ports.EventReply:
		m.onReply(ev, out)
	case ev.Kind == ports.EventLost, ev.Kind == ports.EventUnsent:
		m.onUnanswered(env, ev, out)
	}
}

func (m *StoreCall) token(env *sm.Env) ports.Tok {
	tok := env.Token()
	m.gen = tok.Gen
	return tok
}

// resolve sends the request if the store is cached, and otherwise looks it up.
func (m *StoreCall) resolve(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch s := env.Stores.Store(m.spec.Store); {
	case now >= m.spec.Deadline:
		m.fail(sm.Failure{Code: sm.FailDeadline})
	case s == nil:
		tok := m.token(env)
		m.state = storeResolving
		out.Ask(tok, &ports.Ask{
			Kind: ports.AskStore, Store: m.spec.Store, Waiter: ports.Waiter{Tok: tok}, Deadline: m.spec.Deadline,
		})
	case s.State == ports.StoreTombstone:
		m.fail(sm.Failure{Code: sm.FailRejected, Text: "the store has been removed"})
	case onlyTiFlash(m.spec.Method) && s.Engine() == ports.EngineTiKV:
		m.fail(sm.Failure{Code: sm.FailMisuse, Text: notTiFlash})
	default:
		m.store = s
		m.send(env, out)
	}
}

func (m *StoreCall) onResolved(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch ev.Cause.Kind {
	case ports.CauseNone:
		m.resolve(env, ev.Now, out)
	case ports.CauseNotFound:
		m.fail(sm.Failure{Code: sm.FailRejected, Text: "PD has no such store"})
	case ports.CauseTimeout, ports.CauseConnection, ports.CauseHung: // the store cache retries until the deadline
		m.fail(sm.Failure{Code: sm.FailDeadline, Cause: ev.Cause})
	case ports.CauseMalformed:
		m.fail(sm.Failure{Code: sm.FailProtocol, Cause: ev.Cause})
	case ports.CauseClosed, ports.CauseRejected, ports.CauseUnimplemented, ports.CauseOtherCluster:
		m.fail(sm.Failure{Code: sm.FailRejected, Cause: ev.Cause})
	}
}

// send never uses a proxy store: a proxy executes the methods that it does not forward itself.
func (m *StoreCall) send(env *sm.Env, out *sm.Effects) {
	m.state = storeReceiving
	m.request = ports.OpaqueRequest{Of: ports.VerbOpaqueStore, Method: m.spec.Method, Data: m.spec.Data}
	to := ports.Endpoint{Store: m.store.ID, Address: m.store.Address}
	header := &ports.Header{Peer: ports.Peer{Store: to.Store}}
	if m.spec.Stream {
		m.stream = out.Open(m.token(env), to, header, &m.request, m.spec.Deadline)
		return
	}
	out.Send(m.token(env), to, header, &m.request, m.spec.Deadline)
}

func (m *StoreCall) onReply(ev *ports.Event, out *sm.Effects) {
	if !m.received && m.store.Liveness != sm.Reachable {
		m.report(ports.FactStoreAlive, out)
	}
	m.arrived, m.received, m.gen = true, true, 0
	reply, ok := ev.Reply.(*ports.OpaqueReply)
	if !ok {
		m.fail(wrongReply())
		return
	}
	m.message, m.state = append([]byte{}, reply.Data...), storeFinished
	if m.spec.Stream && !ev.EndOfStream {
		m.state = storeYielded
	}
}

func (m *StoreCall) onUnanswered(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	m.arrived = m.arrived || ev.Kind == ports.EventLost && ev.Cause.MayBeApplied()
	f := sm.Failure{Code: sm.FailLost, Cause: ev.Cause}
	f.History.Add(sm.Attempt{Store: m.store.ID, Cause: ev.Cause.Kind})
	switch ev.Cause.Kind {
	case ports.CauseTimeout:
		f.Code = sm.FailDeadline
	case ports.CauseMalformed:
		f.Code = sm.FailProtocol
	case ports.CauseRejected, ports.CauseUnimplemented, ports.CauseClosed:
		f.Code = sm.FailRejected
	case ports.CauseOtherCluster:
		m.report(ports.FactStoreMismatch, out)
	case ports.CauseNone, ports.CauseConnection, ports.CauseNotFound, ports.CauseHung:
		m.report(ports.FactStoreFailed, out)
	}
	m.fail(f)
	if m.spec.FollowMove && ev.Kind == ports.EventUnsent && ev.Cause.Kind == ports.CauseConnection && !m.arrived {
		m.verifyAddress(env, ev.Now, out)
	}
}

// verifyAddress asks PD whether the store has moved. The call's failure stands unless it has.
func (m *StoreCall) verifyAddress(env *sm.Env, now ports.Instant, out *sm.Effects) {
	m.state = storeVerifying
	m.spec.FollowMove = false
	tok := m.token(env)
	out.Ask(tok, &ports.Ask{
		Kind: ports.AskStoreAgain, Store: m.spec.Store, Waiter: ports.Waiter{Tok: tok},
		Deadline: min(m.spec.Deadline, now.Add(env.Knobs.ProbeTimeout)),
	})
}

func (m *StoreCall) onVerified(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if s := env.Stores.Store(m.spec.Store); s == nil || s.Address == m.store.Address {
		m.fail(m.failure)
		return
	}
	m.failure = sm.Failure{}
	m.resolve(env, now, out)
}

// report tells the store cache what the request has shown.
func (m *StoreCall) report(kind ports.FactKind, out *sm.Effects) {
	out.Learn(&ports.Fact{Kind: kind, Store: m.store.ID, FailEpoch: m.store.FailEpoch})
}

func (m *StoreCall) fail(f sm.Failure) {
	if m.state == storeResolving && (f.Code == sm.FailDeadline || f.Code == sm.FailCancelled) {
		f.Wait.PD = sm.WaitStore
	}
	m.failure, m.state, m.gen = f, storeFinished, 0
}

// CloneInto implements [sm.Cloneable].
func (m *StoreCall) CloneInto(dst *StoreCall) {
	*dst = *m
	dst.message, dst.request = bytes.Clone(m.message), ports.OpaqueRequest{}
}

// Fingerprint implements [sm.Machine].
func (m *StoreCall) Fingerprint(h *sm.Hash) {
	h.Uint(uint64(m.spec.Store))
	h.Text(m.spec.Method)
	h.Bytes(m.spec.Data)
	h.Bool(m.spec.Stream)
	h.Bool(m.spec.FollowMove)
	h.Instant(m.spec.Deadline)
	h.Uint(uint64(m.state))
	h.Gen(m.gen)
	m.store.Fingerprint(h)
	h.Gen(uint32(m.stream))
	h.Bool(m.arrived)
	h.Bool(m.received)
	m.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (m *StoreCall) String() string {
	return fmt.Sprintf("direct.StoreCall %s, store %d", storeStates[m.state], m.spec.Store)
}
