package route

import (
	"cmp"
	"time"

	"github.com/tikvx/tikvx/core/backoff"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

const (
	// breakerWindow is the period over which the circuit breaker counts queries. It opens only after breakerMinQueries
	// queries in one window, because a client that sends fewer does not overload PD.
	breakerWindow     = 10 * time.Second
	breakerMinQueries = 10
	// breakerPause is how long an open breaker holds back all queries.
	breakerPause = 10 * time.Second
	// breakerRecheck is how often held queries check whether the trial query has closed the breaker.
	breakerRecheck = 100 * time.Millisecond
)

// breaker is the circuit breaker for region queries, which lets an overloaded PD recover. It stays closed unless
// [sm.Knobs].BreakAt is set.
//
//	closed ──too many failures──▶ open ──breakerPause──▶ one trial query ──served──▶ closed
//	                               ▲                            │
//	                               └───────────failed───────────┘
type breaker struct {
	// queries and failures count the results since windowStart.
	windowStart       ports.Instant
	queries, failures int
	// openUntil is the end of the pause, or 0 while the breaker is closed.
	openUntil ports.Instant
	// trial is the generation of the trial query in flight, or 0.
	trial uint32
}

func (b *breaker) isOpen() bool { return b.openUntil != 0 }

// admit returns 0 if the query with the given generation may be sent. Otherwise it returns the time at which to ask
// again.
func (b *breaker) admit(now ports.Instant, gen uint32) (retryAt ports.Instant) {
	switch {
	case !b.isOpen():
	case now < b.openUntil:
		return b.openUntil
	case b.trial != 0:
		return now.Add(breakerRecheck)
	default:
		b.trial = gen
	}
	return 0
}

// record counts the result of a query. An open breaker ignores the queries that were sent before it opened.
func (b *breaker) record(breakAt float64, ev *ports.Event) {
	failed := ev.Kind == ports.EventRefused
	switch {
	case breakAt == 0, b.isOpen() && ev.Tok.Gen != b.trial:
		return
	case b.isOpen() && failed:
		*b = breaker{openUntil: ev.Now.Add(breakerPause)}
		return
	case b.isOpen() || ev.Now.Sub(b.windowStart) >= breakerWindow:
		*b = breaker{windowStart: ev.Now}
	}
	b.queries++
	if !failed {
		return
	}
	if b.failures++; b.queries >= breakerMinQueries && float64(b.failures) >= breakAt*float64(b.queries) {
		*b = breaker{openUntil: ev.Now.Add(breakerPause)}
	}
}

func (b *breaker) fingerprint(h *sm.Hash) {
	h.Instant(b.windowStart)
	h.Int(b.queries)
	h.Int(b.failures)
	h.Instant(b.openUntil)
	h.Gen(b.trial)
}

// send sends a region query to PD, or arms a timer if the circuit breaker holds the query back. It returns the
// generation of the query or the timer.
func (t *RegionTable) send(env *sm.Env, now ports.Instant, q *ports.Query, out *sm.Effects) (gen uint32, held bool) {
	tok := env.Token()
	if retryAt := t.breaker.admit(now, tok.Gen); retryAt != 0 {
		out.Arm(tok, retryAt, backoff.PDRPC.String())
		return tok.Gen, true
	}
	out.Query(tok, q, now.Add(env.Knobs.PDTimeout))
	return tok.Gen, false
}

// recordResult records the response to a region query, or its failure, in the circuit breaker and in pdError.
func (t *RegionTable) recordResult(env *sm.Env, ev *ports.Event) {
	t.breaker.record(env.Knobs.BreakAt, ev)
	switch {
	case ev.Kind == ports.EventRefused:
		t.pdError, t.pdErrorAt = ev.Cause, ev.Now
		if t.breaker.isOpen() {
			t.pdError.Text = "the circuit breaker has paused region queries: " + cmp.Or(ev.Cause.Text, ev.Cause.Kind.Text())
		}
	case !t.breaker.isOpen():
		t.pdError = ports.Cause{}
	}
}
