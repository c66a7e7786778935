package direct

import (
	"bytes"
	"slices"
	"time"

	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// CallSpec describes the request of a [Call]. Its memory is borrowed until the machine is Done.
type CallSpec struct {
	// Region is the version of the region that the request was built for. Key is a user key of that region.
	Region ports.RegionVersion
	Key    []byte `fp:"shared"`
	// Request is of [ports.VerbOpaqueRead] or [ports.VerbOpaqueWrite].
	Request ports.OpaqueRequest `fp:"shared"`
	// Repeatable allows another attempt after one that may have been applied. A read is always repeatable.
	Repeatable   bool
	Attributes   ports.Attributes
	Isolation    ports.Isolation
	NotFillCache bool
	Deadline     ports.Instant
}

// Call sends an opaque request to the leader of one version of a region. It cannot rebuild the request, so it ends when
// that version is gone.
//
//	idle ──Start──▶ updating ──Tell──▶ calling ──reply, failure──▶ finished
//	  └─the cache is not behind─────────▲  └─region changed─▶ relocating ──Tell──▲
//
// In updating, the region cache catches up with a caller that has the region from PD. In relocating, the call waits
// until the cache has the region's successor, so that a caller's loop of locating and calling does not spin.
type Call struct {
	spec  CallSpec
	state callState
	// gen is the generation of the awaited lookup.
	gen  uint32
	call route.Call
	// mayBeApplied is set if an attempt may have been applied although call.MayBeApplied reports false: for example
	// after a gRPC rejection, or after a region error from a method that writes more than once.
	mayBeApplied bool
	changed      bool
	reply        []byte `fp:"-"`
	failure      sm.Failure
}

type callState uint8

const (
	callIdle callState = iota
	callUpdating
	callCalling
	callRelocating
	callFinished
)

var callStates = [...]string{"idle", "updating", "calling", "relocating", "finished"}

const (
	hopChild = 1
	// cacheWait bounds a wait for the region cache to get a newer version of a region. PD may never get one.
	cacheWait = time.Second
)

// Init prepares the machine, and EventStart starts it.
func (m *Call) Init(spec CallSpec) { *m = Call{spec: spec} }

// Reply returns the encoded response, which the caller owns.
func (m *Call) Reply() []byte { return m.reply }

// Failure returns why there is no response.
func (m *Call) Failure() *sm.Failure { return &m.failure }

// RegionChanged reports whether the call has failed because its version of the region is gone.
func (m *Call) RegionChanged() bool { return m.changed }

// MayBeApplied reports whether a request without a response may have changed data. It is also valid if the runner has
// abandoned the machine.
func (m *Call) MayBeApplied() bool {
	abandoned := m.state == callCalling && m.call.Sending()
	return m.spec.Request.Of.Proposes() && (m.mayBeApplied || m.call.MayBeApplied() || abandoned)
}

// Done implements [sm.Machine].
func (m *Call) Done() bool { return m.state == callFinished }

// Step implements [sm.Machine].
func (m *Call) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("direct.Call", callStates[m.state], ev.Kind)
	told := ev.Kind == ports.EventTell && ev.Tok.Gen == m.gen
	switch m.state {
	case callIdle:
		if ev.Kind == ports.EventStart {
			m.onStart(env, ev.Now, out)
		}
	case callUpdating:
		if ev.Kind == ports.EventCancel {
			m.fail(sm.Failure{Code: sm.FailCancelled, Wait: sm.Wait{PD: sm.WaitRegion}}, out)
		} else if told {
			m.startCall(env, ev.Now, out)
		}
	case callCalling:
		m.onCalling(env, ev, out)
	case callRelocating:
		if told || ev.Kind == ports.EventCancel {
			m.fail(m.failure, out)
		}
	case callFinished:
	}
}

func (m *Call) onStart(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch cached := env.Locate(m.spec.Key, now); {
	case onlyTiFlash(m.spec.Request.Method): // a leader is never on TiFlash
		m.fail(sm.Failure{Code: sm.FailMisuse, Text: notTiFlash}, out)
	case cached != nil && cached.Epoch.Version < m.spec.Region.Epoch.Version:
		m.state = callUpdating
		m.awaitNewer(env, now, cached.RegionVersion, out)
	default:
		m.startCall(env, now, out)
	}
}

// awaitNewer asks the region cache for a newer region than stale at the call's key.
func (m *Call) awaitNewer(env *sm.Env, now ports.Instant, stale ports.RegionVersion, out *sm.Effects) {
	tok := env.Token()
	m.gen = tok.Gen
	out.Ask(tok, &ports.Ask{
		Kind: ports.AskRegion, Key: slices.Clone(env.RegionKey(m.spec.Key)), Newer: stale,
		Waiter: ports.Waiter{Tok: tok}, Deadline: min(m.spec.Deadline, now.Add(cacheWait)),
	})
}

func (m *Call) startCall(env *sm.Env, now ports.Instant, out *sm.Effects) {
	s := &m.spec
	spec := route.Spec{
		By: route.ByRegion, Region: s.Region, Key: s.Key, Verb: s.Request.Of, Once: m.once(),
		NoProxy: !isForwarded(s.Request.Method), Attributes: s.Attributes, Deadline: s.Deadline,
	}
	if spec.Verb.Proposes() {
		spec.Bytes = len(s.Request.Data)
	}
	m.state, m.gen = callCalling, 0
	env.Enter(hopChild)
	m.call.Start(env, now, spec, out)
	env.Leave()
	m.advance(env, now, out)
}

func (m *Call) once() bool { return m.spec.Request.Of.Proposes() && !m.spec.Repeatable }

func (m *Call) onCalling(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind != ports.EventCancel && env.Hop(ev) != hopChild {
		return
	}
	if attempt := m.call.Attempt(); attempt.Settle(ev) {
		if f, final := m.finalFailure(ev); final {
			f.History.Add(sm.Attempt{Store: m.call.Endpoint().Store, Fault: f.Fault, Cause: ev.Cause.Kind})
			m.fail(f, out)
			return
		}
	}
	env.Enter(hopChild)
	m.call.Step(env, ev, out)
	env.Leave()
	m.advance(env, ev.Now, out)
}

// finalFailure returns a failure if an attempt has ended with an error in the request itself. A routed call would retry
// it, because its other parents build their requests anew. finalFailure also notes an attempt that may have been
// applied.
func (m *Call) finalFailure(ev *ports.Event) (_ sm.Failure, final bool) {
	if ev.Kind == ports.EventLost && ev.Cause.Kind == ports.CauseRejected {
		m.mayBeApplied = true
		return sm.Failure{Code: sm.FailRejected, Cause: ev.Cause}, true
	}
	if ev.Kind != ports.EventReply || ev.Reply == nil || ev.Reply.Region() == nil {
		return sm.Failure{}, false
	}
	m.mayBeApplied = m.mayBeApplied || writesRepeatedly(m.spec.Request.Method)
	f := ev.Reply.Region()
	final = f.Kind == ports.FaultKeyNotInRegion || f.Kind == ports.FaultBucketVersionNotMatch
	return sm.Failure{Code: sm.FailRejected, Fault: f.Kind, Cause: ports.Cause{Text: f.Text}}, final
}

// advance sends the next attempt, or handles the routed call's result.
func (m *Call) advance(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch state := m.call.State(); {
	case state == route.Finished:
		m.onResult(env, now, out)
	case m.once() && !m.call.Sending() && m.MayBeApplied():
		m.abandon(env, now, out)
	case state == route.Ready:
		h := m.call.Header()
		h.Isolation, h.NotFillCache = m.spec.Isolation, m.spec.NotFillCache
		env.Enter(hopChild)
		m.call.Send(env, now, &m.spec.Request, out)
		env.Leave()
	}
}

// abandon ends a request that must not be repeated. Cancelling the routed call makes it report what it has learnt.
func (m *Call) abandon(env *sm.Env, now ports.Instant, out *sm.Effects) {
	env.Enter(hopChild)
	m.call.Step(env, &ports.Event{Kind: ports.EventCancel, Now: now}, out)
	env.Leave()
	f := m.call.Result().Failure
	f.Code, f.Wait = sm.FailLost, sm.Wait{}
	m.fail(f, out)
}

func (m *Call) onResult(env *sm.Env, now ports.Instant, out *sm.Effects) {
	switch result := m.call.Result(); result.Kind {
	case route.Replied:
		reply, ok := result.Reply.(*ports.OpaqueReply)
		if !ok {
			m.mayBeApplied = true
			m.fail(wrongReply(), out)
			return
		}
		m.reply, m.state = append([]byte{}, reply.Data...), callFinished
		out.Answer()
	case route.Regroup:
		m.failure = result.Failure
		if m.once() && m.MayBeApplied() { // the caller must not be told to send the request again
			m.failure.Code = sm.FailLost
			m.fail(m.failure, out)
			return
		}
		m.failure.Code, m.changed, m.state = sm.FailRejected, true, callRelocating
		m.awaitNewer(env, now, m.spec.Region, out)
	case route.Failed:
		m.fail(result.Failure, out)
	}
}

func wrongReply() sm.Failure {
	return sm.Failure{Code: sm.FailProtocol, Text: "the reply belongs to another command"}
}

func (m *Call) fail(f sm.Failure, out *sm.Effects) {
	m.failure, m.state, m.gen = f, callFinished, 0
	out.Answer()
}

// CloneInto implements [sm.Cloneable].
func (m *Call) CloneInto(dst *Call) {
	call := dst.call
	m.call.CloneInto(&call)
	*dst = *m
	dst.call, dst.reply = call, bytes.Clone(m.reply)
}

// Fingerprint implements [sm.Machine].
func (m *Call) Fingerprint(h *sm.Hash) {
	s := &m.spec
	h.Version(s.Region)
	h.Bytes(s.Key)
	hashRequest(h, &s.Request)
	h.Bool(s.Repeatable)
	h.Attributes(&s.Attributes)
	h.Uint(uint64(s.Isolation))
	h.Bool(s.NotFillCache)
	h.Instant(s.Deadline)
	h.Uint(uint64(m.state))
	h.Gen(m.gen)
	m.call.Fingerprint(h)
	h.Bool(m.mayBeApplied)
	h.Bool(m.changed)
	m.failure.Fingerprint(h)
}

func hashRequest(h *sm.Hash, r *ports.OpaqueRequest) {
	h.Uint(uint64(r.Of))
	h.Text(r.Method)
	h.Uint(uint64(r.HeaderField))
	h.Uint(uint64(r.FaultField))
	h.Bytes(r.Data)
}

// String implements [sm.Machine].
func (m *Call) String() string { return "direct.Call " + callStates[m.state] + ": " + m.call.String() }
