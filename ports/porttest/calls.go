package porttest

import (
	"testing"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// pdCalls abstracts the calls of a port that PD serves, for the tests that all these ports share.
type pdCalls struct {
	Host
	// silence makes PD accept requests without responding, until resume is called. close closes the adapter; it is nil if
	// the adapter cannot be closed.
	silence, resume, close func()
	// submit makes one call. If the call succeeds, its event has the kind successKind.
	submit      func(deadline ports.Instant, tok ports.Tok, sink ports.Sink)
	successKind ports.EventKind
	// mustSucceed makes a call, and fails the test unless the call succeeds.
	mustSucceed func()
}

// checkDeadline checks that each call to an unresponsive PD fails exactly once, at its deadline.
func (c *pdCalls) checkDeadline(t *testing.T) {
	box := newInbox(t, c.Host)
	c.mustSucceed()
	c.silence()
	deadline := c.Clock.Now().Add(shortTimeout)
	const n = 20
	for i := range n {
		c.submit(deadline, tok(i), box)
	}
	for i := range n {
		ev := box.awaitTok(tok(i))
		expectFailure(t, ev, ports.CauseTimeout)
		if late := ev.Now.Sub(deadline); late < 0 || late > time.Second {
			t.Fatalf("the call failed %s after its deadline", late)
		}
	}
	c.resume()
	c.mustSucceed()
	if got := len(box.all()); got != n {
		t.Fatalf("%d events for %d failed calls", got, n)
	}
}

// checkClose checks that closing the adapter fails the calls in flight and all later calls.
func (c *pdCalls) checkClose(t *testing.T) {
	if c.close == nil {
		t.Log("this adapter cannot be closed")
		return
	}
	const n = 20
	box := newInbox(t, c.Host)
	c.silence()
	for i := range n {
		c.submit(c.Clock.Now().Add(longTimeout), tok(i), box)
	}
	c.close()
	for i := range n {
		if ev := box.awaitTok(tok(i)); ev.Kind != c.successKind {
			expectFailure(t, ev, ports.CauseClosed)
		}
	}
	c.submit(c.Clock.Now().Add(longTimeout), tok(n), box)
	expectFailure(t, box.awaitTok(tok(n)), ports.CauseClosed)
	c.resume()
}
