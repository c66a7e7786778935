package porttest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// StreamRig is the fixture for a network that supports opaque requests and streams.
type StreamRig struct {
	Host
	Network interface {
		ports.Network
		ports.Streamer
	}
	// Endpoint is a store with the methods below. Nowhere is an address at which no server listens.
	Endpoint, Nowhere ports.Endpoint
	// Echo is a unary method that replies with its request. Spell streams the bytes of its request, one in each message.
	// Slow is like Spell, but waits for SlowInterval after each message. Fail is like Spell, but then ends with an error
	// whose text is "no more".
	Echo, Spell, Slow, Fail string
	// Hang makes the store accept requests and probes without responding. Crash breaks the store's connections.
	Hang, Crash func()
	// Close closes the adapter.
	Close func()
}

// SlowInterval is the time between two messages of [StreamRig].Slow. It exceeds the time after which a hung store is
// given up.
const SlowInterval = 10 * ports.SilenceLimit

// Streamer runs the contract of [ports.Streamer] and of [ports.OpaqueRequest]. around runs each test. It is
// [testing/synctest.Test] for an adapter that has goroutines and no real sockets, and otherwise nil.
func Streamer(t *testing.T, around func(*testing.T, func(*testing.T)), open func(t *testing.T) *StreamRig) {
	t.Helper()
	if around == nil {
		run(t, streamContract, open)
		return
	}
	for _, c := range streamContract {
		t.Run(c.name, func(t *testing.T) { around(t, func(t *testing.T) { c.check(t, open(t)) }) })
	}
}

var streamContract = []testCase[*StreamRig]{
	{"an opaque request has one reply", checkOpaqueCall},
	{"an unknown method has applied nothing", checkUnknownMethod},
	{"each More has one event, and the end is marked", checkStreamOrder},
	{"an error of the store follows its replies", checkStreamError},
	{"silence alone ends no stream", checkSilentStream},
	{"each receive has its own deadline", checkReceiveDeadline},
	{"a stream that cannot be opened is unsent", checkStreamUnsent},
	{"cancel answers a pending receive", interrupted(ports.CauseConnection, func(_ *StreamRig, s ports.Stream) {
		s.Cancel()
	})},
	{"a store that dies fails its stream", interrupted(ports.CauseConnection, func(r *StreamRig, _ ports.Stream) {
		r.Crash()
	})},
	{"a store that hangs fails its stream", interrupted(ports.CauseHung, func(r *StreamRig, _ ports.Stream) { r.Hang() })},
	{"a forgotten connection fails its stream", interrupted(ports.CauseConnection, func(r *StreamRig, _ ports.Stream) {
		r.Network.Forget(r.Endpoint)
	})},
	{"close answers a pending receive", interrupted(ports.CauseClosed, func(r *StreamRig, _ ports.Stream) { r.Close() })},
}

func opaque(method, data string) *ports.OpaqueRequest {
	return &ports.OpaqueRequest{Of: ports.VerbOpaqueStore, Method: method, Data: []byte(data)}
}

// receiver receives the replies of one stream.
type receiver struct {
	ports.Stream
	rig   *StreamRig
	box   *inbox
	count int
}

// open opens a stream, and overwrites its request, which the network has only borrowed.
func (r *StreamRig) open(t *testing.T, to ports.Endpoint, method, data string) *receiver {
	req := opaque(method, data)
	s := &receiver{Stream: r.Network.Open(to, &ports.Header{}, req), rig: r, box: newInbox(t, r.Host)}
	clear(req.Data)
	return s
}

func (s *receiver) ask(timeout time.Duration) {
	s.count++
	s.More(s.rig.Clock.Now().Add(timeout), tok(s.count), s.box)
}

func (s *receiver) next(timeout time.Duration) ports.Event {
	s.ask(timeout)
	return s.box.awaitTok(tok(s.count))
}

// expect receives one message for each byte of text.
func (s *receiver) expect(t *testing.T, text string) {
	t.Helper()
	for want := range slices.Chunk([]byte(text), 1) {
		expectData(t, s.next(2*SlowInterval), string(want))
	}
}

func expectData(t *testing.T, ev ports.Event, want string) {
	t.Helper()
	if reply, ok := ev.Reply.(*ports.OpaqueReply); !ok || ev.EndOfStream || string(reply.Data) != want {
		t.Fatalf("got %s with %+v instead of %q", describeEvents([]ports.Event{ev}), ev.Reply, want)
	}
}

func expectUnanswered(t *testing.T, ev ports.Event, kind ports.EventKind, cause ports.CauseKind) {
	t.Helper()
	if ev.Kind != kind || ev.Cause.Kind != cause || ev.Cause.Text == "" {
		t.Fatalf("got %s with cause %v", describeEvents([]ports.Event{ev}), ev.Cause.Kind)
	}
}

func (r *StreamRig) call(t *testing.T, to ports.Endpoint, method, data string) ports.Event {
	box, req := newInbox(t, r.Host), opaque(method, data)
	r.Network.Submit(to, &ports.Header{}, req, r.Clock.Now().Add(longTimeout), tok(1), box)
	clear(req.Data)
	return box.awaitTok(tok(1))
}

func checkOpaqueCall(t *testing.T, r *StreamRig) {
	for _, data := range []string{"\xffnot a message", "", strings.Repeat("long", 1<<15)} {
		expectData(t, r.call(t, r.Endpoint, r.Echo, data), data)
	}
	expectUnanswered(t, r.call(t, r.Endpoint, r.Fail, ""), ports.EventLost, ports.CauseRejected)
	expectUnanswered(t, r.call(t, r.Nowhere, r.Echo, ""), ports.EventUnsent, ports.CauseConnection)
}

func checkUnknownMethod(t *testing.T, r *StreamRig) {
	const unknown = "/porttest.Nothing/Nothing"
	expectUnanswered(t, r.call(t, r.Endpoint, unknown, ""), ports.EventLost, ports.CauseUnimplemented)
	expectUnanswered(t, r.open(t, r.Endpoint, unknown, "").next(longTimeout), ports.EventLost, ports.CauseUnimplemented)
}

func checkStreamOrder(t *testing.T, r *StreamRig) {
	for _, text := range []string{"stream", "1", ""} {
		s := r.open(t, r.Endpoint, r.Spell, text)
		s.expect(t, text)
		if ev := s.next(longTimeout); ev.Kind != ports.EventReply || !ev.EndOfStream || ev.Reply == nil {
			t.Fatalf("%q ends with %s", text, describeEvents([]ports.Event{ev}))
		}
		s.Cancel()
		expectUnanswered(t, s.next(longTimeout), ports.EventLost, ports.CauseConnection)
		if n := len(s.box.all()); n != s.count {
			t.Fatalf("%d events for %d receives", n, s.count)
		}
	}
}

func checkStreamError(t *testing.T, r *StreamRig) {
	for _, text := range []string{"ab", ""} {
		s := r.open(t, r.Endpoint, r.Fail, text)
		s.expect(t, text)
		ev := s.next(longTimeout)
		expectUnanswered(t, ev, ports.EventLost, ports.CauseRejected)
		if !strings.Contains(ev.Cause.Text, "no more") {
			t.Fatalf("the cause %q lacks the store's text", ev.Cause.Text)
		}
	}
}

func checkSilentStream(t *testing.T, r *StreamRig) {
	s := r.open(t, r.Endpoint, r.Slow, "abc")
	s.expect(t, "abc")
	s.Cancel()
}

func checkReceiveDeadline(t *testing.T, r *StreamRig) {
	s := r.open(t, r.Endpoint, r.Slow, "abc")
	s.expect(t, "ab")
	deadline := r.Clock.Now().Add(SlowInterval / 2)
	ev := s.next(SlowInterval / 2)
	expectUnanswered(t, ev, ports.EventLost, ports.CauseTimeout)
	if ev.Now < deadline || ev.Now > deadline.Add(ports.SilenceLimit) {
		t.Fatalf("answered %s after the deadline", ev.Now.Sub(deadline))
	}
	if ev := s.next(2 * SlowInterval); ev.Kind != ports.EventLost {
		t.Fatalf("the stream goes on after its deadline, with %s", describeEvents([]ports.Event{ev}))
	}
}

func checkStreamUnsent(t *testing.T, r *StreamRig) {
	expectUnanswered(t, r.open(t, r.Nowhere, r.Spell, "a").next(longTimeout), ports.EventUnsent, ports.CauseConnection)
	expectUnanswered(t, r.open(t, r.Endpoint, r.Spell, "a").next(0), ports.EventUnsent, ports.CauseTimeout)
}

// interrupted returns a test that injects a fault while a receive waits in the middle of a stream. The receive must
// fail soon.
func interrupted(cause ports.CauseKind, inject func(*StreamRig, ports.Stream)) func(*testing.T, *StreamRig) {
	return func(t *testing.T, r *StreamRig) {
		s := r.open(t, r.Endpoint, r.Slow, "abc")
		s.expect(t, "a")
		began := r.Clock.Now()
		s.ask(2 * SlowInterval)
		inject(r, s)
		ev := s.box.awaitTok(tok(s.count))
		expectUnanswered(t, ev, ports.EventLost, cause)
		if took := ev.Now.Sub(began); took > SlowInterval/2 {
			t.Fatalf("answered after %s", took)
		}
	}
}
