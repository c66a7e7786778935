package admin

import (
	"bytes"
	"strings"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/fanout"
	"github.com/tikvx/tikvx/core/route"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// InspectSpec specifies the request that an [Inspect] sends.
type InspectSpec struct {
	// Verb is the command: VerbScanLock, VerbMvccGetByKey or VerbGet.
	Verb ports.Verb
	// Range is the key range. Only ScanLock reads more than Range.Start. The memory is borrowed until the machine is Done.
	Range ports.KeyRange `fp:"shared"`
	// MaxTS is the maximum start_ts of the locks that ScanLock reads, or the read timestamp of Get. Get ignores locks and
	// the GC safe point. Limit is the maximum number of locks that ScanLock reads.
	MaxTS    ports.Timestamp
	Limit    int
	Deadline ports.Instant
	// Patience, if not 0, is the timeout at a store that does not respond; see [route.Spec.GiveUpAfter].
	Patience time.Duration
}

// Inspect is the root machine that reads locks or MVCC records from the region in which a range begins.
//
//	idle ──Start──▶ routed ──Reply, deadline, cancel──▶ finished
type Inspect struct {
	spec  InspectSpec
	state inspectState
	call  route.Call
	// rangeInRegion is the part of the range that lies in the region. It is valid if located is set.
	located       bool
	rangeInRegion ports.KeyRange            `fp:"shared"`
	scanRequest   ports.ScanLockRequest     `fp:"-"`
	mvccRequest   ports.MvccGetByKeyRequest `fp:"-"`
	getRequest    ports.GetRequest          `fp:"-"`
	// emptyValue is set if a Get has found the key with an empty value.
	emptyValue bool `fp:"-"`
	// locks and info are the results. remaining is the unread part of the range, and is valid if more is true.
	locks     []ports.Lock   `fp:"-"`
	info      ports.MvccInfo `fp:"-"`
	remaining ports.KeyRange `fp:"shared"`
	more      bool
	failure   sm.Failure
}

type inspectState uint8

const (
	inspectIdle inspectState = iota
	inspectRouted
	inspectFinished
)

var inspectStates = [...]string{"idle", "routed", "finished"}

// hopCall is the address of a machine's only call.
const hopCall = 1

// Init prepares the machine, and EventStart starts it.
func (m *Inspect) Init(spec InspectSpec) { *m = Inspect{spec: spec} }

// Locks returns the locks that were read, and Info returns the key's MVCC records. The caller owns both.
func (m *Inspect) Locks() []ports.Lock  { return m.locks }
func (m *Inspect) Info() ports.MvccInfo { return m.info } // see Locks

// EmptyValue reports whether Get has found the key with an empty value.
func (m *Inspect) EmptyValue() bool { return m.emptyValue }

// Rest returns the part of the range that has not been scanned, and whether there is any.
func (m *Inspect) Rest() (ports.KeyRange, bool) { return m.remaining, m.more }

// Failure returns the reason why the read failed, or the zero Failure.
func (m *Inspect) Failure() *sm.Failure { return &m.failure }

// Done implements [sm.Machine].
func (m *Inspect) Done() bool { return m.state == inspectFinished }

// Step implements [sm.Machine].
func (m *Inspect) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("admin.Inspect", inspectStates[m.state], ev.Kind)
	if m.Done() {
		return
	}
	m.step(env, ev, out)
	if m.Done() {
		out.Answer()
	}
}

// step is Step without the answer to the caller, for use as a child machine.
func (m *Inspect) step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Enter(hopCall)
	switch {
	case m.state == inspectIdle && ev.Kind == ports.EventStart:
		m.state = inspectRouted
		call := route.Spec{Verb: m.spec.Verb, By: route.ByKey, Key: m.spec.Range.Start, Deadline: m.spec.Deadline}
		call.GiveUpAfter(ev.Now, m.spec.Patience)
		m.call.Start(env, ev.Now, call, out)
	case m.state == inspectRouted:
		m.call.Step(env, ev, out)
	}
	if locks, ok := m.call.Result().Reply.(*ports.ScanLockReply); ok && m.call.State() == route.Finished &&
		locks.Err != nil && locks.Err.Kind == ports.KeyLocked {
		// A prewrite is in flight, and its lock exists only in the store's memory so far (src/storage/mod.rs: scan_lock).
		m.call.Pause(env, ev.Now, backoff.TxnLock, 0, out)
	}
	if m.state == inspectRouted && m.call.State() == route.Ready {
		m.call.Send(env, ev.Now, m.request(env), out)
	}
	env.Leave()
	if m.state == inspectRouted && m.call.State() == route.Finished {
		m.onResult()
		m.state = inspectFinished
	}
}

func (m *Inspect) request(env *sm.Env) ports.Request {
	m.located = true
	m.rangeInRegion = fanout.Clip(env, m.spec.Range, m.call.Region().Range)
	if m.spec.Verb == ports.VerbMvccGetByKey {
		m.mvccRequest = ports.MvccGetByKeyRequest{Key: m.spec.Range.Start}
		return &m.mvccRequest
	}
	if m.spec.Verb == ports.VerbGet {
		m.call.Header().Isolation = ports.IsolationRC
		m.getRequest = ports.GetRequest{Key: m.spec.Range.Start, TS: m.spec.MaxTS}
		return &m.getRequest
	}
	m.scanRequest = ports.ScanLockRequest{Range: m.rangeInRegion, MaxTS: m.spec.MaxTS, Limit: uint32(m.spec.Limit)}
	return &m.scanRequest
}

func (m *Inspect) onResult() {
	r := m.call.Result()
	if r.Kind != route.Replied {
		m.failure = r.Failure
		return
	}
	if r.Reply.Verb() != m.spec.Verb {
		m.failure = sm.Failure{Code: sm.FailProtocol, Text: "the reply does not belong to the request"}
		return
	}
	switch reply := r.Reply.(type) {
	case *ports.ScanLockReply:
		if reply.Err != nil {
			m.failure = sm.Failure{Code: sm.FailRejected, KeyError: reply.Err.Clone()}
			return
		}
		m.acceptPage(reply.Locks)
	case *ports.MvccGetByKeyReply:
		if reply.Text != "" {
			m.failure = textFailure(reply.Text)
			return
		}
		m.info = reply.Info.Clone()
	case *ports.GetReply:
		if reply.Err != nil {
			m.failure = sm.Failure{Code: sm.FailRejected, KeyError: reply.Err.Clone()}
			return
		}
		m.emptyValue = !reply.NotFound && len(reply.Value) == 0
	}
}

// textFailure returns the failure for a free-text error from a store.
func textFailure(text string) sm.Failure {
	return sm.Failure{
		Code: sm.FailRejected, KeyError: &ports.KeyError{Kind: ports.KeyErrorOther, Text: strings.Clone(text)},
	}
}

// acceptPage stores the locks of a page. TiKV counts each shared lock of a key separately and may end a page in the
// middle of one key's shared locks (src/storage/mvcc/reader: scan_locks). Such a key is scanned again with the next
// page, unless its locks fill the whole page.
func (m *Inspect) acceptPage(locks []ports.Lock) {
	count := 0
	for i := range locks {
		count += max(len(locks[i].Shared), 1)
	}
	m.remaining, m.more = fanout.Behind(m.spec.Range, m.rangeInRegion)
	if count >= m.spec.Limit {
		last := &locks[len(locks)-1]
		m.remaining, m.more = ports.KeyRange{Start: bytes.Clone(last.Key), End: m.spec.Range.End}, true
		if len(last.Shared) > 0 && len(locks) > 1 {
			locks = locks[:len(locks)-1]
		} else {
			m.remaining.Start = append(m.remaining.Start, 0)
		}
	}
	for i := range locks {
		m.locks = append(m.locks, locks[i].Clone())
	}
}

// CloneInto implements [sm.Cloneable].
func (m *Inspect) CloneInto(dst *Inspect) {
	call := dst.call
	m.call.CloneInto(&call)
	*dst = *m
	dst.call = call
}

// Fingerprint implements [sm.Machine].
func (m *Inspect) Fingerprint(h *sm.Hash) {
	m.spec.fingerprint(h)
	h.Uint(uint64(m.state))
	m.call.Fingerprint(h)
	h.Bool(m.located)
	h.Range(m.rangeInRegion)
	h.Range(m.remaining)
	h.Bool(m.more)
	m.failure.Fingerprint(h)
}

func (s *InspectSpec) fingerprint(h *sm.Hash) {
	h.Uint(uint64(s.Verb))
	h.Range(s.Range)
	h.TS(s.MaxTS)
	h.Int(s.Limit)
	h.Instant(s.Deadline)
	h.Uint(uint64(s.Patience))
}

// String implements [sm.Machine].
func (m *Inspect) String() string {
	return "admin.Inspect " + inspectStates[m.state] + "; " + m.call.String()
}
