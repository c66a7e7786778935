package drive

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// advanceTime advances virtual time. It is called only in synctest bubbles, whose clock jumps forward when all
// goroutines are blocked, so it never waits in real time.
func advanceTime(d time.Duration) { time.Sleep(d) }

// clock implements [ports.Timers] with the runtime's timers, which are virtual in a synctest bubble.
type clock struct{ origin time.Time }

func (c *clock) Now() ports.Instant { return ports.Instant(time.Since(c.origin)) + 1 }

func (c *clock) Arm(at ports.Instant, tok ports.Tok, sink ports.Sink) {
	time.AfterFunc(at.Sub(c.Now()), func() {
		sink.Post(ports.Event{Kind: ports.EventTimer, Tok: tok, Now: c.Now()})
	})
}

// request is a request that was submitted to the fake network.
type request struct {
	tok  ports.Tok
	sink ports.Sink
}

func (r request) reply() {
	r.sink.Post(ports.Event{Kind: ports.EventReply, Tok: r.tok, Reply: &ports.RawGetReply{Value: []byte("v")}})
}

// fakePorts implements the network, oracle and placement ports. By default one store serves one region with all keys.
type fakePorts struct {
	// Placement is nil. It stands for the calls that the driver's tests do not make.
	ports.Placement
	ports.Timers
	// submit, if not nil, handles each request. Otherwise requests are held until take is called.
	submit func(request)

	mu      sync.Mutex
	held    []request
	sink    ports.Sink
	ts      ports.Timestamp
	queries int
	// loads counts the queries for regions.
	loads  int
	probes int
	forgot []ports.Endpoint
}

func (f *fakePorts) Submit(_ ports.Endpoint, _ *ports.Header, _ ports.Request, _ ports.Instant, tok ports.Tok,
	sink ports.Sink) {
	r := request{tok, sink}
	if f.submit != nil {
		f.submit(r)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.held = append(f.held, r)
}

// take returns the requests that were submitted since the last call.
func (f *fakePorts) take() []request {
	f.mu.Lock()
	defer f.mu.Unlock()
	held := f.held
	f.held = nil
	return held
}

func (f *fakePorts) Probe(_ ports.Endpoint, _ ports.Instant, tok ports.Tok, sink ports.Sink) {
	f.count(&f.probes)
	sink.Post(ports.Event{Kind: ports.EventProbed, Tok: tok})
}

func (f *fakePorts) Watch(sink ports.Sink) { f.sink = sink }

func (f *fakePorts) Forget(to ports.Endpoint) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forgot = append(f.forgot, to)
}

func (f *fakePorts) Timestamp(_ ports.Instant, tok ports.Tok, sink ports.Sink) {
	f.mu.Lock()
	f.ts += 1 << ports.LogicalBits
	ts := f.ts
	f.mu.Unlock()
	sink.Post(ports.Event{Kind: ports.EventTimestamp, Tok: tok, TS: ts})
}

func (f *fakePorts) HasTimestampService() bool { return false }

// SafePoint responds like a PD without safe points.
func (f *fakePorts) SafePoint(_ ports.Instant, tok ports.Tok, sink ports.Sink) {
	sink.Post(ports.Event{Kind: ports.EventRefused, Tok: tok, Cause: ports.Cause{Kind: ports.CauseUnimplemented}})
}

func (f *fakePorts) Ask(q *ports.Query, _ ports.Instant, tok ports.Tok, sink ports.Sink) {
	f.count(&f.queries)
	if q.Kind != ports.QueryStore && q.Kind != ports.QueryStores {
		f.count(&f.loads)
	}
	ev := ports.Event{Kind: ports.EventPlaced, Tok: tok}
	if q.Kind == ports.QueryStore {
		ev.Stores = []ports.Store{{ID: q.Store, Address: "store"}}
	} else {
		ev.Regions = []ports.Region{{
			ID: 2, Epoch: ports.Epoch{ConfVer: 1, Version: 1},
			Peers: []ports.Peer{{ID: 3, Store: 1}}, Leader: 3,
		}}
	}
	sink.Post(ev)
}

func (f *fakePorts) count(n *int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	*n++
}

func (f *fakePorts) get(n *int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return *n
}

// startDriver starts a driver on fake ports. The test must close it.
func startDriver(change func(*Config)) (*Driver, *fakePorts) {
	f := &fakePorts{Timers: &clock{time.Now()}}
	cfg := Config{Network: f, Oracle: f, Placement: f, Timers: f, Knobs: sm.DefaultKnobs(), Seed: 1, LetPanic: true}
	if change != nil {
		change(&cfg)
	}
	return New(cfg), f
}

// closeDriver closes a driver and requires that all its operations finish.
func closeDriver(t *testing.T, d *Driver) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	require.NoError(t, d.Close(ctx))
}

// fakeMachine sends want requests at once, returns to its caller after answerAt replies, and is done after all replies.
// If it is cancelled before it has returned, it returns and is done.
type fakeMachine struct {
	want, answerAt int

	seen      []ports.EventKind
	instants  []ports.Instant
	gens      []uint32
	replies   int
	cancelled bool
	header    ports.Header
	request   ports.RawGetRequest
}

func (m *fakeMachine) init(want, answerAt int) { *m = fakeMachine{want: want, answerAt: answerAt} }

func (m *fakeMachine) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	env.Visit("toy", "any", ev.Kind)
	m.seen, m.instants = append(m.seen, ev.Kind), append(m.instants, ev.Now)
	i := slices.Index(m.gens, ev.Tok.Gen)
	switch {
	case ev.Kind == ports.EventStart:
		for range m.want {
			tok := env.Token()
			m.gens = append(m.gens, tok.Gen)
			out.Send(tok, ports.Endpoint{Store: 1}, &m.header, &m.request, ports.Never)
		}
	case ev.Kind == ports.EventCancel && m.replies < m.answerAt:
		m.cancelled = true
		out.Answer()
	case ev.Tok.Gen != 0 && i >= 0:
		m.gens[i] = 0
		m.replies++
		if m.replies == m.answerAt {
			out.Answer()
		}
	}
}

func (m *fakeMachine) Done() bool { return m.cancelled || m.replies == m.want }

func (m *fakeMachine) Fingerprint(*sm.Hash) {}

func (m *fakeMachine) String() string { return "toy" }

func (m *fakeMachine) Committing() bool { return m.replies > 0 }

// Forget keeps all fields, so that tests can inspect the machine after Release.
func (m *fakeMachine) Forget() {}

func fakePool(d *Driver) *Pool[fakeMachine] { return NewPool[fakeMachine](d, key.Codec{}) }
