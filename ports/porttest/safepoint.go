package porttest

import (
	"testing"

	"github.com/tikvx/tikvx/ports"
)

// SafePointRig is the fixture for a [ports.SafePointSource]. Only the test advances the safe point of its PD.
type SafePointRig struct {
	Host
	Source ports.SafePointSource
	// Collected is the expected value of [ports.Event].Collected: true if this PD has no GC states.
	Collected bool
	// Advance sets PD's safe point.
	Advance func(to ports.Timestamp)
	// Silence makes PD accept requests without responding, until Continue is called.
	Silence, Continue func()
	// Close closes the adapter. It is nil if the adapter cannot be closed.
	Close func()
}

// SafePoints runs the contract of [ports.SafePointSource].
func SafePoints(t *testing.T, open func(t *testing.T) *SafePointRig) {
	t.Helper()
	run(t, safePointContract, open)
}

var safePointContract = []testCase[*SafePointRig]{
	{"the safe point is that of this moment", checkSafePointIsFresh},
	{"every question has one answer", checkOneSafePointPerCall},
	{"a question ends at its deadline", func(t *testing.T, r *SafePointRig) { r.calls(t).checkDeadline(t) }},
	{"close answers everything", func(t *testing.T, r *SafePointRig) { r.calls(t).checkClose(t) }},
}

func (r *SafePointRig) calls(t *testing.T) *pdCalls {
	const ts = 1 << 20
	r.Advance(ts)
	return &pdCalls{
		Host: r.Host, silence: r.Silence, resume: r.Continue, close: r.Close,
		submit: r.Source.SafePoint, successKind: ports.EventPlaced,
		mustSucceed: func() {
			t.Helper()
			r.fetchAndExpect(t, ts)
		},
	}
}

// fetchAndExpect requests the safe point and checks that it equals want.
func (r *SafePointRig) fetchAndExpect(t *testing.T, want ports.Timestamp) {
	t.Helper()
	box := newInbox(t, r.Host)
	r.Source.SafePoint(r.Clock.Now().Add(longTimeout), tok(1), box)
	r.expectSafePoint(t, box.awaitTok(tok(1)), want)
}

func (r *SafePointRig) expectSafePoint(t *testing.T, ev ports.Event, want ports.Timestamp) {
	t.Helper()
	if ev.Kind != ports.EventPlaced || ev.TS != want || ev.Collected != r.Collected {
		t.Fatalf("got %s %d collected=%t instead of %d collected=%t",
			describeEvents([]ports.Event{ev}), ev.TS, ev.Collected, want, r.Collected)
	}
}

// checkSafePointIsFresh checks that a response never has an older safe point than PD had when the request was sent.
func checkSafePointIsFresh(t *testing.T, r *SafePointRig) {
	for _, ts := range []ports.Timestamp{1 << 20, 2 << 20, 1 << 40} {
		r.Advance(ts)
		r.fetchAndExpect(t, ts)
		r.fetchAndExpect(t, ts)
	}
}

func checkOneSafePointPerCall(t *testing.T, r *SafePointRig) {
	const n = 100
	r.Advance(1 << 20)
	box := newInbox(t, r.Host)
	for i := range n {
		r.Source.SafePoint(r.Clock.Now().Add(longTimeout), tok(i), box)
	}
	box.await(n)
	for i := range n {
		r.expectSafePoint(t, box.awaitTok(tok(i)), 1<<20)
	}
}
