// Package admin contains the state machines for cluster administration: requests to PD, region splits, and requests to
// every region of a range or to every store.
package admin

import (
	"math"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/gc"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Request is the root machine that sends one request to PD: an administrative request, or a query for regions or
// stores. It retries until PD responds or the deadline passes; all these requests are safe to retry. If PD lacks the GC
// state API, an attempt of such a request continues in [gc.Fallback]. A Request is not safe for concurrent use.
//
//	idle ──Start──▶ asked ──Placed──▶ finished
//	                │  ▲  └─permanent error, deadline, or cancel──▶ finished
//	        Refused ▼  │ Timer
//	                paused
type Request struct {
	request ports.AdminRequest `fp:"shared"`
	// query is sent instead of request if isQuery is true.
	query    ports.Query `fp:"shared"`
	isQuery  bool
	deadline ports.Instant
	state    requestState
	// gen is the generation of the awaited token.
	gen      uint32
	fallback gc.Fallback
	// noFallback makes a request fail if PD lacks the GC state API.
	noFallback bool
	backoff    backoff.Backoff
	cause      ports.Cause
	// mayBeApplied is true if PD may have executed an earlier attempt.
	mayBeApplied bool
	// unknownErrors counts the rejections without a known reason.
	unknownErrors int
	reply         *ports.AdminReply `fp:"-"`
	regions       []ports.Region    `fp:"-"`
	buckets       []*ports.Buckets  `fp:"-"`
	stores        []ports.Store     `fp:"-"`
	failure       sm.Failure
}

type requestState uint8

const (
	requestIdle requestState = iota
	requestAsked
	requestPaused
	requestFinished
)

var requestStates = [...]string{"idle", "asked", "paused", "finished"}

// Init prepares an administrative request. The memory that r refers to is borrowed until the machine is Done.
func (m *Request) Init(r ports.AdminRequest, deadline ports.Instant) {
	*m = Request{request: r, deadline: deadline}
}

// InitWithoutFallback is like Init, but the request fails if PD lacks the GC state API. A request for the safe points
// of one keyspace needs this, because [gc.Fallback] would apply it to the whole cluster.
func (m *Request) InitWithoutFallback(r ports.AdminRequest, deadline ports.Instant) {
	*m = Request{request: r, deadline: deadline, noFallback: true}
}

// InitQuery prepares a query. Its keys are borrowed until the machine is Done.
func (m *Request) InitQuery(q ports.Query, deadline ports.Instant) {
	*m = Request{query: q, isQuery: true, deadline: deadline}
}

// Regions and Stores return the result of a query. The slices must not be modified.
func (m *Request) Regions() []ports.Region { return m.regions }
func (m *Request) Stores() []ports.Store   { return m.stores } // see Regions

// Buckets returns the buckets of each region, if the query asked for them. Elements may be nil.
func (m *Request) Buckets() []*ports.Buckets { return m.buckets }

// Reply returns PD's response, which may be a rejection. It returns nil after a failure.
func (m *Request) Reply() *ports.AdminReply { return m.reply }

// Failure returns the reason why there is no response. PD may have executed the request anyway.
func (m *Request) Failure() *sm.Failure { return &m.failure }

// Done implements [sm.Machine].
func (m *Request) Done() bool { return m.state == requestFinished }

// Step implements [sm.Machine].
func (m *Request) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("admin.Request", requestStates[m.state], ev.Kind)
	switch {
	case m.state == requestFinished:
	case m.state == requestIdle:
		if ev.Kind == ports.EventStart {
			m.send(env, ev.Now, out)
		}
	case ev.Kind == ports.EventCancel:
		m.fail(sm.FailCancelled, out)
	case !m.fallback.Done():
		m.fallback.Step(env, ev, out)
		m.onFallback(env, out)
	case ev.Tok.Gen != m.gen:
	case m.state == requestPaused:
		if ev.Kind == ports.EventTimer {
			m.send(env, ev.Now, out)
		}
	case ev.Kind == ports.EventPlaced && m.isQuery:
		m.state, m.regions, m.buckets, m.stores = requestFinished, ev.Regions, ev.Buckets, ev.Stores
		out.Answer()
	case ev.Kind == ports.EventPlaced && ev.Admin != nil:
		m.onReply(env, ev, out)
	case !m.isQuery && !m.noFallback && gc.FallsBack(m.request.Kind, ev):
		m.fallback.Start(env, ev.Now, &m.request, m.deadline, out)
		m.onFallback(env, out)
	case ev.Kind == ports.EventRefused:
		m.onRefused(env, ev, out)
	}
}

func (m *Request) onFallback(env *sm.Env, out *sm.Effects) {
	switch ev := m.fallback.Result(); {
	case !m.fallback.Done():
	case ev.Kind == ports.EventRefused:
		m.onRefused(env, ev, out)
	default:
		m.onReply(env, ev, out)
	}
}

func (m *Request) send(env *sm.Env, now ports.Instant, out *sm.Effects) {
	if now >= m.deadline {
		m.fail(sm.FailDeadline, out)
		return
	}
	m.state = requestAsked
	tok := env.Token()
	m.gen = tok.Gen
	until := min(m.deadline, now.Add(env.Knobs.PDTimeout+m.request.Kind.Wait()))
	if m.isQuery {
		out.Query(tok, &m.query, until)
		return
	}
	out.Administer(tok, &m.request, until)
}

// maxUnknownErrors is the number of rejections without a known reason after which the rejection becomes the result. PD
// sends such errors when its etcd is slow.
const maxUnknownErrors = 4

func (m *Request) onReply(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Admin.Refusal == ports.AdminRefusedOther && ev.Now < m.deadline {
		m.mayBeApplied = true // PD's storage failed, but may have applied the change
		m.unknownErrors++
		if m.unknownErrors < maxUnknownErrors {
			m.backOff(env, ev.Now, out)
			return
		}
	}
	m.state, m.reply = requestFinished, ev.Admin
	out.Answer()
}

func (m *Request) onRefused(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	m.cause = ev.Cause
	switch ev.Cause.Kind {
	case ports.CauseClosed, ports.CauseRejected, ports.CauseMalformed, ports.CauseUnimplemented,
		ports.CauseOtherCluster:
		m.fail(sm.FailRejected, out)
		return
	case ports.CauseNone, ports.CauseTimeout, ports.CauseConnection, ports.CauseNotFound, ports.CauseHung:
	}
	if ev.Now >= m.deadline {
		m.fail(sm.FailDeadline, out)
		return
	}
	m.mayBeApplied = true
	m.backOff(env, ev.Now, out)
}

// Unanswered reports whether PD may have executed an attempt earlier than the attempt that got the response. If the
// response is a rejection, the earlier attempt may have caused it.
func (m *Request) Unanswered() bool { return m.mayBeApplied }

func (m *Request) backOff(env *sm.Env, now ports.Instant, out *sm.Effects) {
	m.state = requestPaused
	tok := env.Token()
	m.gen = tok.Gen
	delay := m.backoff.Next(backoff.PDRPC, &env.Rand, 0)
	out.Arm(tok, backoff.Until(now, delay, m.deadline), backoff.PDRPC.String())
}

func (m *Request) fail(code sm.FailureCode, out *sm.Effects) {
	m.state = requestFinished
	m.failure = sm.Failure{Code: code, Cause: m.cause, Wait: sm.Wait{PD: m.waitDescription()}}
	out.Answer()
}

func (m *Request) waitDescription() string {
	switch {
	case !m.isQuery:
		return sm.WaitAdmin
	case m.query.Kind == ports.QueryStores:
		return sm.WaitStores
	}
	return sm.WaitRegions
}

// CloneInto implements [sm.Cloneable].
func (m *Request) CloneInto(dst *Request) { *dst = *m }

// Fingerprint implements [sm.Machine].
func (m *Request) Fingerprint(h *sm.Hash) {
	r := &m.request
	h.Uint(uint64(r.Kind))
	h.Uint(uint64(r.Keyspace))
	h.Text(r.Name)
	h.TS(r.TS)
	h.Uint(uint64(r.TTL))
	h.Uint(uint64(r.State))
	h.Bool(r.Barriers)
	h.Uint(uint64(r.Region))
	h.Int(len(r.Regions))
	for _, id := range r.Regions {
		h.Uint(uint64(id))
	}
	h.Text(r.Group)
	h.Uint(uint64(r.Store))
	hashTokens(h, &r.Tokens)
	q := &m.query
	h.Bool(m.isQuery)
	h.Uint(uint64(q.Kind))
	h.Bytes(q.Key)
	h.Bytes(q.End)
	h.Int(q.Limit)
	h.Uint(uint64(q.Store))
	h.Uint(uint64(q.Region))
	h.Bool(q.Fresh)
	h.Bool(q.Buckets)
	h.Bool(q.Separate)
	h.Keys(q.Keys)
	h.Instant(m.deadline)
	h.Uint(uint64(m.state))
	h.Gen(m.gen)
	m.fallback.Fingerprint(h)
	h.Bool(m.noFallback)
	m.backoff.Fingerprint(h)
	h.Bool(m.mayBeApplied)
	h.Cause(m.cause)
	h.Int(m.unknownErrors)
	m.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (m *Request) String() string { return "admin.Request " + requestStates[m.state] }

func hashTokens(h *sm.Hash, t *ports.TokenRequest) {
	h.Uint(t.Client)
	h.Uint(math.Float64bits(t.Units))
	h.Uint(uint64(t.Period))
	h.Consumption(&t.Used)
}
