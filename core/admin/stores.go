package admin

import (
	"bytes"
	"slices"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// StoresSpec specifies the request that [Stores] sends, and the stores that get it.
type StoresSpec struct {
	Stores []ports.Endpoint
	// Verb is the command: LockWaitInfo, StoreSafeTS (for all regions) or UnsafeDestroyRange (for Range). Range is
	// borrowed until the machine is Done. Nothing is sent for a Range without keys.
	Verb     ports.Verb
	Range    ports.KeyRange `fp:"shared"`
	Deadline ports.Instant
}

// Stores is the root machine that sends one request to each of several stores. It never retries.
//
//	idle ──Start──▶ awaiting ──each store has answered or failed, cancel──▶ finished
type Stores struct {
	spec  StoresSpec
	state storesState
	// awaited holds the token generation of each store's request in flight, or 0.
	awaited      []uint32
	lockWaitInfo ports.LockWaitInfoRequest       `fp:"-"`
	destroy      ports.UnsafeDestroyRangeRequest `fp:"-"`
	safeTS       ports.StoreSafeTSRequest        `fp:"-"`
	waits        []ports.WaitFor                 `fp:"-"`
	// minSafeTS is the lowest non-zero timestamp that StoreSafeTS returned.
	minSafeTS ports.Timestamp
	// safeByStore holds the StoreSafeTS result of each store.
	safeByStore []ports.Timestamp `fp:"-"`
	// failed is the number of stores whose request failed, and failure describes the last such failure. mayBeApplied is
	// true if any store has, or may have, executed the request.
	failed       int
	mayBeApplied bool
	failure      sm.Failure
}

type storesState uint8

const (
	storesIdle storesState = iota
	storesAwaiting
	storesFinished
)

var storesStates = [...]string{"idle", "awaiting", "finished"}

// Init prepares the machine, and EventStart starts it.
func (m *Stores) Init(spec StoresSpec) {
	*m = Stores{spec: spec, awaited: make([]uint32, len(spec.Stores))}
}

// Waits returns the lock waits reported by the stores that responded.
func (m *Stores) Waits() []ports.WaitFor { return m.waits }

// SafeTS returns the lowest safe timestamp of the stores, up to which all peers serve stale reads. It returns 0 if no
// store reported one.
func (m *Stores) SafeTS() ports.Timestamp { return m.minSafeTS }

// SafeTSByStore returns the safe timestamp of each store in the spec, or 0 for a store that reported none.
func (m *Stores) SafeTSByStore() []ports.Timestamp { return m.safeByStore }

// Failed returns the number of stores whose request failed, and the last failure. Changed reports whether any store
// has, or may have, executed the request.
func (m *Stores) Failed() (int, *sm.Failure) { return m.failed, &m.failure }
func (m *Stores) Changed() bool              { return m.mayBeApplied } // see Failed

// Done implements [sm.Machine].
func (m *Stores) Done() bool { return m.state == storesFinished }

// Step implements [sm.Machine].
func (m *Stores) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("admin.Stores", storesStates[m.state], ev.Kind)
	switch {
	case m.state == storesFinished:
	case m.state == storesIdle:
		if ev.Kind == ports.EventStart {
			m.send(env, out)
		}
	case ev.Kind == ports.EventCancel:
		for i, gen := range m.awaited {
			if gen != 0 {
				m.recordFailure(i, ports.FaultNone, ports.Cause{Kind: ports.CauseTimeout}, true)
			}
		}
		m.failure.Code = sm.FailCancelled
		m.finish(out)
	case ev.Kind == ports.EventReply, ev.Kind == ports.EventLost, ev.Kind == ports.EventUnsent:
		if i := slices.Index(m.awaited, ev.Tok.Gen); i >= 0 && ev.Tok.Gen != 0 {
			m.awaited[i] = 0
			if ev.Kind == ports.EventReply && ev.Reply != nil && !env.Codec.Reply(ev.Reply) {
				ev.Reply = nil // the reply contains keys of another keyspace
			}
			m.onResponse(i, ev)
			m.finishIfIdle(out)
		}
	}
}

func (m *Stores) send(env *sm.Env, out *sm.Effects) {
	m.state = storesAwaiting
	var request ports.Request = &m.lockWaitInfo
	switch verb := m.spec.Verb; {
	case verb == ports.VerbUnsafeDestroyRange && m.spec.Range.Empty():
		m.finish(out)
		return
	case verb == ports.VerbUnsafeDestroyRange:
		m.destroy = ports.UnsafeDestroyRangeRequest{Range: m.spec.Range}
		request = &m.destroy
	case verb == ports.VerbStoreSafeTS:
		request, m.safeByStore = &m.safeTS, make([]ports.Timestamp, len(m.spec.Stores))
	}
	request = env.Codec.Request(request, &out.Encoded)
	for i, to := range m.spec.Stores {
		tok := env.Token()
		m.awaited[i] = tok.Gen
		out.Send(tok, to, &ports.Header{Peer: ports.Peer{Store: to.Store}}, request, m.spec.Deadline)
	}
	m.finishIfIdle(out)
}

func (m *Stores) onResponse(i int, ev *ports.Event) {
	if ev.Kind == ports.EventReply {
		m.onReply(i, ev.Reply)
		return
	}
	m.recordFailure(i, ports.FaultNone, ev.Cause, ev.Kind == ports.EventLost && ev.Cause.MayBeApplied())
}

func (m *Stores) onReply(i int, reply ports.Reply) {
	text, known := "", false
	switch r := reply.(type) {
	case *ports.LockWaitInfoReply:
		text, known = r.Text, true
		for _, w := range r.Waits {
			w.Key, w.ResourceGroupTag = bytes.Clone(w.Key), bytes.Clone(w.ResourceGroupTag)
			m.waits = append(m.waits, w)
		}
	case *ports.StoreSafeTSReply:
		if known = m.spec.Verb == ports.VerbStoreSafeTS; !known {
			break
		}
		m.safeByStore[i] = r.SafeTS
		if r.SafeTS != 0 && (m.minSafeTS == 0 || r.SafeTS < m.minSafeTS) {
			m.minSafeTS = r.SafeTS
		}
	case *ports.RangeReply:
		text, known = r.Text, true
	}
	switch {
	case !known:
		m.recordFailure(i, ports.FaultNone, ports.Cause{Kind: ports.CauseMalformed}, true)
	case reply.Region() != nil:
		m.recordFailure(i, reply.Region().Kind, ports.Cause{}, false)
	case text != "":
		m.recordFailure(i, ports.FaultNone, ports.Cause{Kind: ports.CauseRejected}, true)
		m.failure.KeyError = textFailure(text).KeyError
	default:
		m.mayBeApplied = true
	}
}

// recordFailure records that the request to store i was not confirmed.
func (m *Stores) recordFailure(i int, fault ports.FaultKind, cause ports.Cause, mayBeApplied bool) {
	m.failed++
	m.mayBeApplied = m.mayBeApplied || mayBeApplied
	m.failure.Code, m.failure.Fault, m.failure.Cause = sm.FailLost, fault, cause
	m.failure.History.Add(sm.Attempt{Store: m.spec.Stores[i].Store, Fault: fault, Cause: cause.Kind})
}

func (m *Stores) finishIfIdle(out *sm.Effects) {
	if !slices.ContainsFunc(m.awaited, func(gen uint32) bool { return gen != 0 }) {
		m.finish(out)
	}
}

func (m *Stores) finish(out *sm.Effects) {
	m.state = storesFinished
	out.Answer()
}

// CloneInto implements [sm.Cloneable].
func (m *Stores) CloneInto(dst *Stores) {
	*dst = *m
	dst.spec.Stores, dst.awaited = slices.Clone(m.spec.Stores), slices.Clone(m.awaited)
	dst.safeByStore = slices.Clone(m.safeByStore)
}

// Fingerprint implements [sm.Machine].
func (m *Stores) Fingerprint(h *sm.Hash) {
	h.Int(len(m.spec.Stores))
	for _, s := range m.spec.Stores {
		h.Uint(uint64(s.Store))
		h.Text(s.Address)
	}
	h.Uint(uint64(m.spec.Verb))
	h.Range(m.spec.Range)
	h.Instant(m.spec.Deadline)
	h.Uint(uint64(m.state))
	h.Int(len(m.awaited))
	for _, gen := range m.awaited {
		h.Gen(gen)
	}
	h.Int(m.failed)
	h.Bool(m.mayBeApplied)
	h.TS(m.minSafeTS)
	m.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (m *Stores) String() string { return "admin.Stores " + storesStates[m.state] }
