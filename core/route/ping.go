package route

import (
	"slices"
	"strings"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Ping checks that PD allocates timestamps and lists the stores, and that at least one store is healthy. It is a root
// machine. It moves on to the next store instead of retrying, so that it reports a problem quickly. Only a store whose
// connection is still being set up is probed again, for up to [ports.ConnectLimit].
//
//	idle ──Start──▶ fetching ──Timestamp──▶ listing ──stores──▶ probing ───ok───▶ finished
//	                  │ refused             │ refused, none    ▲     │ no store is left
//	                  ▼                     ▼                  └─────┘ the next
//	               finished              finished
type Ping struct {
	deadline ports.Instant
	state    pingState
	// gen is the generation of the awaited event.
	gen uint32
	// stores are the stores that remain to be probed, in order.
	stores []ports.Endpoint
	// connectBy is the time after which a store that is still connecting is not probed again. It is 0 until a probe has
	// found such a store.
	connectBy ports.Instant
	failure   sm.Failure
}

type pingState uint8

const (
	pingIdle pingState = iota
	pingFetching
	pingListing
	pingProbing
	pingFinished
)

var pingStates = [...]string{"idle", "fetching", "listing", "probing", "finished"}

// Init prepares a ping.
func (m *Ping) Init(deadline ports.Instant) { *m = Ping{deadline: deadline} }

// Failure returns the zero failure if the cluster was reached. Otherwise the code is FailLost if a server did not
// respond or returned an error, and Text names the failed step; or FailDeadline if time ran out.
func (m *Ping) Failure() *sm.Failure { return &m.failure }

// Done implements [sm.Machine].
func (m *Ping) Done() bool { return m.state == pingFinished }

// Step implements [sm.Machine].
func (m *Ping) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("route.Ping", pingStates[m.state], ev.Kind)
	switch {
	case m.state == pingFinished:
	case m.state == pingIdle:
		if ev.Kind == ports.EventStart {
			out.Timestamp(m.await(env, pingFetching), m.pdDeadline(env, ev.Now))
		}
	case ev.Kind == ports.EventCancel:
		m.cancel(out)
	case ev.Tok.Gen == m.gen:
		m.onResponse(env, ev, out)
	}
}

func (m *Ping) onResponse(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	switch {
	case m.state == pingFetching && ev.Kind == ports.EventTimestamp:
		out.Query(m.await(env, pingListing), &ports.Query{Kind: ports.QueryStores}, m.pdDeadline(env, ev.Now))
	case m.state == pingFetching && ev.Kind == ports.EventRefused:
		m.fail("PD gives no timestamps", ev, out)
	case m.state == pingListing && ev.Kind == ports.EventPlaced:
		m.onStores(env, ev, out)
	case m.state == pingListing && ev.Kind == ports.EventRefused:
		m.fail("PD does not list the stores", ev, out)
	case m.state == pingProbing && ev.Kind == ports.EventProbed:
		m.onProbed(env, ev, out)
	}
}

// onStores starts probing at a random store, so that the pings of many clients spread over all stores.
func (m *Ping) onStores(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	for i := range ev.Stores {
		s := &ev.Stores[i]
		if s.Address != "" && s.State != ports.StoreTombstone && !slices.ContainsFunc(s.Labels, Columnar) {
			m.stores = append(m.stores, ports.Endpoint{Store: s.ID, Address: s.Address})
		}
	}
	if len(m.stores) == 0 {
		m.fail("PD lists no store", ev, out)
		return
	}
	first := env.Rand.Below(uint64(len(m.stores)))
	m.stores = slices.Concat(m.stores[first:], m.stores[:first])
	m.probe(env, ev.Now, out)
}

// Columnar reports whether a store label identifies TiFlash, which serves no key-value requests.
func Columnar(l ports.Label) bool { return l.Key == "engine" && strings.HasPrefix(l.Value, "tiflash") }

func (m *Ping) probe(env *sm.Env, now ports.Instant, out *sm.Effects) {
	out.Probe(m.await(env, pingProbing), m.stores[0], min(m.deadline, now.Add(env.Knobs.ProbeTimeout)))
}

// maxConnecting is the number of stores that are probed in rotation while their connections are being set up. A ping
// needs only one store, whatever the size of the cluster.
const maxConnecting = 5

func (m *Ping) onProbed(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Cause.Kind == ports.CauseNone {
		m.failure = sm.Failure{}
		m.finish(out)
		return
	}
	store := m.stores[0]
	m.stores = m.stores[1:]
	if ev.Connecting && m.connectBy == 0 {
		m.connectBy = ev.Now.Add(ports.ConnectLimit)
	}
	if ev.Connecting && ev.Now < min(m.connectBy, m.deadline) {
		m.stores = slices.Insert(m.stores, min(len(m.stores), maxConnecting-1), store)
	} else {
		m.failure.History.Add(sm.Attempt{Store: store.Store, Cause: ev.Cause.Kind})
	}
	if len(m.stores) == 0 || ev.Now >= m.deadline {
		m.fail("no store is healthy", ev, out)
		return
	}
	m.probe(env, ev.Now, out)
}

// cancel finishes a cancelled ping. The failure records the response that was outstanding.
func (m *Ping) cancel(out *sm.Effects) {
	m.failure.Code = sm.FailCancelled
	m.recordPDWait()
	if m.state == pingProbing {
		m.failure.History.Add(sm.Attempt{Store: m.stores[0].Store, Cause: ports.CauseTimeout})
	}
	m.finish(out)
}

// recordPDWait records in the failure which PD response was outstanding.
func (m *Ping) recordPDWait() {
	switch m.state {
	case pingFetching:
		m.failure.Wait.PD = sm.WaitTimestamp
	case pingListing:
		m.failure.Wait.PD = sm.WaitStores
	case pingIdle, pingProbing, pingFinished:
	}
}

// pdDeadline returns the deadline of a request to PD.
func (m *Ping) pdDeadline(env *sm.Env, now ports.Instant) ports.Instant {
	return min(m.deadline, now.Add(env.Knobs.PDTimeout))
}

func (m *Ping) await(env *sm.Env, next pingState) ports.Tok {
	tok := env.Token()
	m.state, m.gen = next, tok.Gen
	return tok
}

func (m *Ping) fail(text string, ev *ports.Event, out *sm.Effects) {
	m.failure.Code, m.failure.Text, m.failure.Cause = sm.FailLost, text, ev.Cause
	if ev.Now >= m.deadline {
		m.failure.Code, m.failure.Text = sm.FailDeadline, ""
		m.recordPDWait()
		if ev.Cause.Kind == ports.CauseTimeout {
			m.failure.Cause = ports.Cause{} // redundant with FailDeadline
		}
	}
	m.finish(out)
}

func (m *Ping) finish(out *sm.Effects) {
	m.state = pingFinished
	out.Answer()
}

// CloneInto implements [sm.Cloneable].
func (m *Ping) CloneInto(dst *Ping) {
	stores := append(dst.stores[:0], m.stores...)
	*dst = *m
	dst.stores = stores
}

// Fingerprint implements [sm.Machine].
func (m *Ping) Fingerprint(h *sm.Hash) {
	h.Instant(m.deadline)
	h.Uint(uint64(m.state))
	h.Gen(m.gen)
	h.Instant(m.connectBy)
	h.Int(len(m.stores))
	for _, s := range m.stores {
		h.Uint(uint64(s.Store))
		h.Text(s.Address)
	}
	m.failure.Fingerprint(h)
}

// String implements [sm.Machine].
func (m *Ping) String() string { return "route.Ping " + pingStates[m.state] }
