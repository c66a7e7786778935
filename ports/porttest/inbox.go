package porttest

import (
	"bytes"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// waitTimeout limits a wait for an adapter that runs on its own goroutines. maxSteps limits a wait in a simulation.
const (
	waitTimeout = 20 * time.Second
	maxSteps    = 1_000_000
)

// shortTimeout is a timeout that tests let expire.
const shortTimeout = 60 * time.Millisecond

// longTimeout is a timeout that never expires in a test.
const longTimeout = time.Minute

// inbox is a sink that records all events. Unless keepLeases is set, it copies each reply and releases its lease at
// once.
type inbox struct {
	t    *testing.T
	host Host
	// keepLeases leaves it to the test to release the leases.
	keepLeases bool
	// onPost, if set, is called inside Post, on the posting goroutine.
	onPost func(ports.Event)

	mu     sync.Mutex
	events []ports.Event
	posted chan struct{}
}

func newInbox(t *testing.T, host Host) *inbox {
	return &inbox{t: t, host: host, posted: make(chan struct{}, 1)}
}

// Post implements [ports.Sink].
func (b *inbox) Post(ev ports.Event) {
	if ev.Lease != nil && !b.keepLeases {
		ev.Reply = copyReply(ev.Reply)
		ev.Lease.Release()
		ev.Lease = nil
	}
	if b.onPost != nil {
		b.onPost(ev)
	}
	b.mu.Lock()
	b.events = append(b.events, ev)
	b.mu.Unlock()
	select {
	case b.posted <- struct{}{}:
	default:
	}
}

// all returns the events posted so far.
func (b *inbox) all() []ports.Event {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.events)
}

// eventsFor returns the events posted with the given token.
func (b *inbox) eventsFor(tok ports.Tok) []ports.Event {
	b.mu.Lock()
	defer b.mu.Unlock()
	var found []ports.Event
	for i := range b.events {
		if b.events[i].Tok == tok {
			found = append(found, b.events[i])
		}
	}
	return found
}

// await waits until n events were posted.
func (b *inbox) await(n int) []ports.Event {
	b.t.Helper()
	b.waitUntil(func() bool { return len(b.all()) >= n })
	return b.all()
}

// awaitTok waits for the event with the given token, and fails the test if there is more than one.
func (b *inbox) awaitTok(tok ports.Tok) ports.Event {
	b.t.Helper()
	b.waitUntil(func() bool { return len(b.eventsFor(tok)) > 0 })
	got := b.eventsFor(tok)
	if len(got) != 1 {
		b.t.Fatalf("%d events with the token %v", len(got), tok)
	}
	return got[0]
}

// waitUntil steps the simulation, or waits for more events, until done returns true.
func (b *inbox) waitUntil(done func() bool) {
	b.t.Helper()
	if b.host.Step != nil {
		for range maxSteps {
			if done() {
				return
			}
			if !b.host.Step() {
				break
			}
		}
		if !done() {
			b.t.Fatalf("the simulation has stopped; events so far: %s", describeEvents(b.all()))
		}
		return
	}
	timeout := time.NewTimer(waitTimeout)
	defer timeout.Stop()
	for !done() {
		select {
		case <-b.posted:
		case <-timeout.C:
			b.t.Fatalf("timed out after %s; events so far: %s", waitTimeout, describeEvents(b.all()))
		}
	}
}

// describeEvents lists the kinds and causes of events for a failure message.
func describeEvents(events []ports.Event) string {
	var list bytes.Buffer
	for _, ev := range events {
		list.WriteString(ev.Kind.String())
		if ev.Cause.Text != "" {
			list.WriteString(" (" + ev.Cause.Text + ")")
		}
		list.WriteByte(' ')
	}
	return list.String()
}

func tok(n int) ports.Tok { return ports.Tok{Addr: ports.Addr(n), Gen: uint32(n)} }
