package drive

import (
	"context"
	"errors"
	"iter"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/tables"
	"github.com/tikvx/tikvx/ports"
)

// schedule is one interleaving, as a list of choices. Choices beyond the end of the list are drawn from random, or are
// 0 if it is nil.
type schedule struct {
	decisions, options []int
	at                 int
	random             *rand.Rand
}

func (s *schedule) choose(n int) int {
	if s.at == len(s.decisions) {
		s.decisions, s.options = append(s.decisions, 0), append(s.options, 0)
		if s.random != nil {
			s.decisions[s.at] = s.random.IntN(n)
		}
	}
	s.options[s.at] = n
	s.at++
	return s.decisions[s.at-1]
}

// next advances to the next schedule in lexical order. It returns false after the last one.
func (s *schedule) next() bool {
	for i := s.at - 1; i >= 0; i-- {
		if s.decisions[i]+1 < s.options[i] {
			s.decisions[i]++
			s.decisions, s.options, s.at = s.decisions[:i+1], s.options[:i+1], 0
			return true
		}
	}
	return false
}

// allSchedules yields every schedule, or 500 random ones with the flag -short. The caller runs each before the next.
func allSchedules(yield func(*schedule) bool) {
	if testing.Short() {
		random := rand.New(rand.NewPCG(1, 1))
		for range 500 {
			if !yield(&schedule{random: random}) {
				return
			}
		}
		return
	}
	for s := new(schedule); yield(s) && s.next(); {
	}
}

// scheduler runs one operation under one schedule. The caller, the loop and Close are coroutines. They yield inside
// steps, and between checking the mailbox and waiting, so that replies and cancellation can happen at those points.
type scheduler struct {
	schedule  *schedule
	actors    []*actor
	current   *actor
	cancelled bool
}

// actor is a coroutine. idle, if not nil, reports whether the actor is blocked.
type actor struct {
	resume func() (struct{}, bool)
	stop   func()
	yield  func(struct{}) bool
	idle   func() bool
	ended  bool
}

func (s *scheduler) spawn(idle func() bool, f func()) {
	a := &actor{idle: idle}
	a.resume, a.stop = iter.Pull(func(yield func(struct{}) bool) {
		a.yield = yield
		f()
		a.ended = true
	})
	s.actors = append(s.actors, a)
}

// spawnLoop runs a loop of the driver as an actor. The returned flag is set when the loop has exited.
func (s *scheduler) spawnLoop(d *Driver, l *loop) *bool {
	busy, ended := false, false
	s.spawn(func() bool { return !busy && len(l.queue) == 0 && !d.aborted.Load() }, func() {
		for !d.aborted.Load() {
			busy = true
			l.runQueue(nil)
			busy = false
			s.yield()
		}
		ended = true
	})
	return &ended
}

// yield returns control to the scheduler, which may run another actor.
func (s *scheduler) yield() {
	if s.current != nil {
		s.current.yield(struct{}{})
	}
}

// run resumes actors in the order of the schedule until all are blocked or finished.
func (s *scheduler) run() {
	for {
		var runnable []*actor
		for _, a := range s.actors {
			if !a.ended && (a.idle == nil || !a.idle()) {
				runnable = append(runnable, a)
			}
		}
		if len(runnable) == 0 {
			return
		}
		s.current = runnable[s.schedule.choose(len(runnable))]
		s.current.resume()
		s.current = nil
	}
}

// fakeWaiter is both a [Waiter] and the caller's context, so that the scheduler controls wake-ups and cancellation.
type fakeWaiter struct {
	sched          *scheduler
	waiting, ready bool
}

func (w *fakeWaiter) Wait(ctx context.Context) {
	w.waiting = true
	for !w.ready && (ctx == context.Background() || !w.sched.cancelled) {
		w.sched.yield()
	}
	w.waiting, w.ready = false, false
}

func (w *fakeWaiter) Wake() { w.ready = true }

// blocked reports whether the actor is in Wait and has been neither woken nor cancelled.
func (w *fakeWaiter) blocked(cancellable bool) bool {
	return w.waiting && !w.ready && (!cancellable || !w.sched.cancelled)
}

func (w *fakeWaiter) Deadline() (time.Time, bool) { return time.Time{}, false }
func (w *fakeWaiter) Done() <-chan struct{}       { return nil }
func (w *fakeWaiter) Value(any) any               { return nil }

func (w *fakeWaiter) Err() error {
	w.sched.yield()
	if w.sched.cancelled {
		return context.Canceled
	}
	return nil
}

// yieldingMachine is a fakeMachine that yields to the scheduler before and after each step.
type yieldingMachine struct {
	fakeMachine
	sched     *scheduler
	replyGens []uint32
	cancels   int
}

func (m *yieldingMachine) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	m.sched.yield()
	if m.Done() {
		panic("stepped after its end")
	}
	if ev.Kind == ports.EventReply {
		m.replyGens = append(m.replyGens, ev.Tok.Gen)
	}
	if ev.Kind == ports.EventCancel {
		m.cancels++
	}
	m.fakeMachine.Step(env, ev, out)
	m.sched.yield()
}

// The operation returns after the first of two replies, and moves to the background. The test runs every interleaving
// of the replies, a duplicate reply, and optionally a cancellation or Close.
func TestHandOverIsSafeInAllInterleavings(t *testing.T) {
	for _, tc := range []struct {
		name          string
		cancel, close bool
	}{{"replies", false, false}, {"cancel", true, false}, {"close", false, true}} {
		t.Run(tc.name, func(t *testing.T) {
			runs := 0
			for s := range allSchedules {
				interleave(t, s, tc.cancel, tc.close)
				if runs++; t.Failed() {
					t.Fatalf("schedule %v", s.decisions)
				}
			}
			t.Logf("%d schedules", runs)
			require.Greater(t, runs, 100)
		})
	}
}

func interleave(t *testing.T, s *schedule, cancel, closing bool) {
	st := &scheduler{schedule: s}
	f := &fakePorts{Timers: &clock{time.Now()}}
	wait, closer := &fakeWaiter{sched: st}, &fakeWaiter{sched: st}
	waiters := []*fakeWaiter{closer, wait}
	d := build(Config{Network: f, Oracle: f, Placement: f, Timers: f, Seed: 1, LetPanic: true, Host: Host{
		NewWaiter: func() Waiter { w := waiters[0]; waiters = waiters[1:]; return w },
	}}, tables.New())
	pool := NewPool[yieldingMachine](d, key.Codec{})
	op := pool.Op()
	op.Machine = yieldingMachine{want: 2, answerAt: 1, sched: st}
	m := &op.Machine
	var err error
	st.spawn(func() bool { return wait.blocked(true) }, func() {
		err = op.Run(wait)
		op.Release()
	})
	for i := range 2 {
		st.spawn(func() bool { return len(f.held) < 2 }, func() { f.held[i].reply() })
	}
	st.spawn(func() bool { return len(f.held) < 2 }, func() { f.held[0].reply() })
	ended := st.spawnLoop(d, d.loopFor(op.op.id))
	if cancel {
		st.spawn(nil, func() { st.cancelled = true })
	}
	if closing { // imitates Close after its context is done
		st.spawn(func() bool { return d.aborted.Load() && !*ended }, func() {
			d.closing.Store(true)
			d.aborted.Store(true)
			st.yield()
			d.abandon(true)
		})
	}
	st.run()
	d.aborted.Store(true) // stops the loop
	for _, a := range st.actors {
		a.stop()
	}

	require.Zero(t, d.activeOps.Load(), "operations are left")
	if m.cancels > 1 || len(m.replyGens) > 3 {
		t.Errorf("cancelled %d times, %d replies", m.cancels, len(m.replyGens))
	}
	switch {
	case errors.Is(err, ErrClosed):
		require.True(t, closing)
		require.Equal(t, len(m.seen) == 0, len(pool.free) == 1, "a started operation is not reused")
	case m.cancelled:
		require.True(t, cancel)
		require.Len(t, pool.free, 1)
	case closing && m.replies < 2:
		require.NoError(t, err)
		require.Empty(t, pool.free)
	default:
		require.NoError(t, err)
		require.Equal(t, 2, m.replies, "no reply was lost")
		require.Len(t, pool.free, 1)
	}
	for _, r := range f.held {
		r.reply() // a late reply must be dropped
	}
	require.Empty(t, op.op.events)
}
