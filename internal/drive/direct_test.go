package drive

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/raw"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// world is a minimal simulated host. It runs callers as coroutines on one goroutine, in virtual time.
type world struct {
	*fakePorts
	rand     sm.Rand
	now      ports.Instant
	pending  []scheduledEvent
	running  *task
	runnable []*task
	trace    strings.Builder
}

type scheduledEvent struct {
	at   ports.Instant
	fire func()
}

type task struct {
	resume func() (struct{}, bool)
	yield  func(struct{}) bool
}

// coroutineWaiter is a [Waiter] that yields to the world's scheduler.
type coroutineWaiter struct {
	world *world
	task  *task
	ready bool
}

func (y *coroutineWaiter) Wait(ctx context.Context) {
	if !y.ready && ctx.Err() == nil {
		y.task = y.world.running
		y.task.yield(struct{}{})
	}
	y.task, y.ready = nil, false
}

func (y *coroutineWaiter) Wake() {
	y.ready = true
	if y.task != nil {
		y.world.runnable = append(y.world.runnable, y.task)
		y.task = nil
	}
}

func (w *world) Now() ports.Instant { return w.now }

func (w *world) Arm(at ports.Instant, tok ports.Tok, sink ports.Sink) {
	w.at(at, func() { sink.Post(ports.Event{Kind: ports.EventTimer, Tok: tok, Now: w.now}) })
}

// Submit usually replies after a random delay. Sometimes it replies at once, or reports the request as unsent.
func (w *world) Submit(_ ports.Endpoint, _ *ports.Header, _ ports.Request, _ ports.Instant, tok ports.Tok,
	sink ports.Sink) {
	fmt.Fprintf(&w.trace, "%d submit %x.%d\n", w.now, tok.Addr, tok.Gen)
	r := request{tok, sink}
	switch n := w.rand.Below(8); n {
	case 0:
		r.reply()
	case 1:
		w.at(w.now.Add(time.Second), func() { sink.Post(ports.Event{Kind: ports.EventUnsent, Tok: tok, Now: w.now}) })
	default:
		w.at(w.now.Add(time.Duration(n)*time.Millisecond), r.reply)
	}
}

// Visit implements [sm.Visitor].
func (w *world) Visit(machine, state string, kind ports.EventKind) {
	fmt.Fprintf(&w.trace, "%d %s %s %d\n", w.now, machine, state, kind)
}

func (w *world) at(at ports.Instant, fire func()) {
	w.pending = append(w.pending, scheduledEvent{max(at, w.now), fire})
}

// spawn starts a coroutine.
func (w *world) spawn(f func()) {
	t := &task{}
	t.resume, _ = iter.Pull(func(yield func(struct{}) bool) {
		t.yield = yield
		f()
	})
	w.runnable = append(w.runnable, t)
}

// run resumes coroutines and fires timers until no coroutine is runnable and stop returns true.
func (w *world) run(stop func() bool) {
	for {
		for len(w.runnable) > 0 {
			t := w.runnable[0]
			w.runnable = w.runnable[1:]
			w.running = t
			t.resume()
			w.running = nil
		}
		if stop() {
			return
		}
		first := 0
		for i := range w.pending {
			if w.pending[i].at < w.pending[first].at {
				first = i
			}
		}
		p := w.pending[first]
		w.pending = slices.Delete(w.pending, first, first+1)
		w.now = p.at
		p.fire()
	}
}

// open starts a driver with the world as its host and ports.
func (w *world) open(seed uint64) *Driver {
	w.fakePorts, w.rand = &fakePorts{}, sm.NewRand(seed)
	knobs := sm.DefaultKnobs()
	knobs.RegionTTL, knobs.RegionTTLJitter = time.Second, time.Second
	return New(Config{
		Network: w, Oracle: w, Placement: w, Timers: w, Knobs: knobs, Seed: seed, Visitor: w, LetPanic: true,
		Host: Host{
			NewWaiter: func() Waiter { return &coroutineWaiter{world: w} },
			Direct:    true,
			Until:     func(at time.Time) time.Duration { return at.Sub(time.Unix(0, int64(w.now))) },
		},
	})
}

// runWorkload runs five concurrent callers to completion and returns the trace.
func runWorkload(t *testing.T, seed uint64) string {
	w := &world{}
	d := w.open(seed)
	points, pool := rawPool(d), fakePool(d)
	left := 0
	ctx, cancel := context.WithCancel(context.Background())
	for i := range 5 {
		left++
		w.spawn(func() {
			defer func() { left-- }()
			for n := range 20 {
				if err := d.Sleep(ctx, time.Duration(n*i)*10*time.Millisecond); err != nil {
					return
				}
				op := points.Op()
				op.Machine.InitGet([]byte("k"), raw.Options{}, d.Deadline(ctx, time.Minute))
				require.NoError(t, op.Run(ctx))
				op.Release()
				live := pool.Op()
				live.Machine.init(4, 1)
				require.NoError(t, live.Run(ctx))
				live.Release()
			}
		})
	}
	w.at(ports.Instant(4*time.Second), func() {
		cancel()
		d.abandon(false) // the host must resume callers whose context is cancelled
	})
	closed := false
	w.run(func() bool { return left == 0 })
	w.spawn(func() {
		require.NoError(t, d.Close(context.Background()))
		closed = true
	})
	w.run(func() bool { return closed })
	return w.trace.String()
}

// With Host.Direct, equal seeds give identical traces.
func TestDirectIsDeterministic(t *testing.T) {
	first := runWorkload(t, 7)
	require.Contains(t, first, "route.RegionTable")
	for _, kind := range []ports.EventKind{ports.EventCancel, ports.EventSweep, ports.EventUnsent, ports.EventTell} {
		require.Contains(t, first, fmt.Sprintf(" %d\n", kind), "not seen: %d", kind)
	}
	require.Equal(t, first, runWorkload(t, 7))
	require.NotEqual(t, first, runWorkload(t, 8))
}

// An event that is posted during a step is queued, so 100,000 inline replies cause no recursion.
func TestDirectDoesNotNest(t *testing.T) {
	w := &world{}
	d := w.open(1)
	f := &fakePorts{submit: request.reply}
	d.cfg.Network = f
	op := NewPool[chain](d, key.Codec{}).Op()
	op.Machine = chain{want: 100_000}
	require.NoError(t, op.Run(context.Background()))
	op.Release()
	require.Equal(t, op.Machine.want, op.Machine.replies)
	require.NoError(t, d.Close(context.Background()))
}

// A loop does not step one state machine during the step of another.
func TestDirectStepsOneMachineAtATime(t *testing.T) {
	w := &world{}
	d := w.open(1)
	f := &fakePorts{}
	d.cfg.Network = f
	pool := NewPool[chain](d, key.Codec{})
	var ops []*Op[chain]
	for range 1 + operationLoops {
		op := pool.Op()
		op.Machine = chain{want: 2}
		require.NoError(t, op.Run(context.Background()))
		ops = append(ops, op)
	}
	a, b := ops[0], ops[operationLoops]
	require.Same(t, d.loopFor(a.op.id), d.loopFor(b.op.id))
	sent := f.take()
	for _, op := range ops {
		op.Release()
	}
	f.submit = func(request) {
		f.submit = nil
		sent[operationLoops].reply()
		require.Zero(t, b.Machine.replies, "stepped within another's step")
	}
	sent[0].reply()
	require.Equal(t, 1, a.Machine.replies)
	require.Equal(t, 1, b.Machine.replies)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	require.Equal(t, context.Canceled, d.Close(ctx))
}

// chain is a state machine that returns to its caller at once, and then sends want requests sequentially.
type chain struct {
	want, replies int
	stepping      bool
	header        ports.Header
	request       ports.RawGetRequest
}

func (m *chain) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if m.stepping {
		panic("nested")
	}
	m.stepping = true
	if ev.Kind == ports.EventStart {
		out.Answer()
	} else {
		m.replies++
	}
	if !m.Done() {
		out.Send(env.Token(), ports.Endpoint{Store: 1}, &m.header, &m.request, ports.Never)
	}
	m.stepping = false
}

func (m *chain) Done() bool           { return m.replies == m.want }
func (m *chain) Forget()              {}
func (m *chain) Fingerprint(*sm.Hash) {}
func (m *chain) String() string       { return "chain" }

func TestDirectCloseAbandonsOperations(t *testing.T) {
	w := &world{}
	d := w.open(1)
	f := &fakePorts{}
	d.cfg.Network = f
	var got []error
	w.spawn(func() {
		op := fakePool(d).Op()
		op.Machine.init(1, 1)
		got = append(got, op.Run(context.Background()))
		op.Release()
	})
	w.spawn(func() {
		op := NewPool[chain](d, key.Codec{}).Op()
		op.Machine = chain{want: 1}
		require.NoError(t, op.Run(context.Background()))
		op.Release()
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		got = append(got, d.Close(ctx))
	})
	w.run(func() bool { return len(got) == 2 })
	require.Equal(t, []error{ErrClosed, context.Canceled}, got)
	require.Zero(t, d.activeOps.Load())
}
