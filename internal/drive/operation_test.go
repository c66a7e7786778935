package drive

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func TestRunHandlesInlineReplies(t *testing.T) {
	d, f := startDriver(nil)
	f.submit = request.reply
	pool := fakePool(d)
	for range 3 {
		op := pool.Op()
		op.Machine.init(3, 3)
		require.NoError(t, op.Run(context.Background()))
		require.Equal(t, []ports.EventKind{ports.EventStart, ports.EventReply, ports.EventReply, ports.EventReply},
			op.Machine.seen)
		op.Release()
		require.Same(t, op, pool.Op(), "a machine that is done goes back to its pool")
		op.Release()
	}
	closeDriver(t, d)
}

func TestRunWaitsForReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		f.submit = func(r request) { time.AfterFunc(time.Second, r.reply) }
		op := fakePool(d).Op()
		op.Machine.init(2, 2)
		began := time.Now()
		require.NoError(t, op.Run(context.Background()))
		require.Equal(t, time.Second, time.Since(began))
		op.Release()
		closeDriver(t, d)
	})
}

// When the context is done, the state machine gets EventCancel after the events that were already posted. A reply that
// has arrived therefore wins over the cancellation.
func TestCancelFollowsPostedEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		op := fakePool(d).Op()
		op.Machine.init(1, 1)
		began := time.Now()
		require.NoError(t, op.Run(ctx))
		require.Equal(t, time.Second, time.Since(began))
		require.Equal(t, []ports.EventKind{ports.EventStart, ports.EventCancel}, op.Machine.seen)
		op.Release()

		f.submit = func(r request) { r.reply(); cancel() }
		op = fakePool(d).Op()
		op.Machine.init(1, 1)
		require.NoError(t, op.Run(ctx))
		require.Equal(t, []ports.EventKind{ports.EventStart, ports.EventReply}, op.Machine.seen)
		op.Release()
		closeDriver(t, d)
	})
}

// A state machine that ignores EventCancel does not get a second EventCancel, and its caller keeps waiting.
func TestCancelIsDeliveredOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		op := NewPool[uncancellableMachine](d, fakePool(d).codec).Op()
		op.Machine.init(1, 1)
		time.AfterFunc(time.Second, func() { f.take()[0].reply() })
		require.NoError(t, op.Run(ctx))
		require.Equal(t, []ports.EventKind{ports.EventStart, ports.EventCancel, ports.EventReply}, op.Machine.seen)
		op.Release()
		closeDriver(t, d)
	})
}

// A state machine continues after returning its result, as a commit does. It gets the replies that arrive before,
// during and after the hand-over to a loop. The operation is reused only after the last reply.
func TestHandOverLosesNoReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		pool := fakePool(d)
		ctx, cancel := context.WithCancel(context.Background())
		op := pool.Op()
		op.Machine.init(5, 2)
		go func() {
			synctest.Wait()
			requests := f.take()
			f.submit = request.reply
			requests[0].reply()
			requests[1].reply()
			requests[2].reply() // may be in the same batch as the previous reply
			synctest.Wait()
			requests[3].reply() // arrives between Run and Release
			advanceTime(2 * time.Second)
			requests[4].reply() // arrives after the hand-over
		}()
		require.NoError(t, op.Run(ctx))
		require.Equal(t, 2, op.Machine.replies)
		advanceTime(time.Second)
		require.Equal(t, 2, op.Machine.replies, "the machine is not stepped before Release")
		cancel()
		op.Release()
		other := pool.Op()
		require.NotSame(t, op, other, "it is still in use")
		other.Release()
		advanceTime(2 * time.Second)
		synctest.Wait()
		require.Equal(t, 5, op.Machine.replies)
		require.NotContains(t, op.Machine.seen, ports.EventCancel)
		require.Same(t, op, pool.Op())
		op.Release()
		closeDriver(t, d)
	})
}

// lateFailingMachine fails after it has returned its result.
type lateFailingMachine struct{ fakeMachine }

func (m *lateFailingMachine) Trouble() *sm.Failure {
	if m.Done() {
		return &sm.Failure{Code: sm.FailDeadline}
	}
	return nil
}

// A failure in the background is passed to Config.Trouble once, or dropped if that is nil.
func TestLateFailureIsReportedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reported []sm.FailureCode
		listener := func(f *sm.Failure) { reported = append(reported, f.Code) }
		for _, callback := range []func(*sm.Failure){nil, listener} {
			d, f := startDriver(func(cfg *Config) { cfg.Trouble = callback })
			op := NewPool[lateFailingMachine](d, key.Codec{}).Op()
			op.Machine.init(2, 1)
			var requests []request
			time.AfterFunc(time.Second, func() {
				requests = f.take()
				requests[0].reply()
			})
			require.NoError(t, op.Run(context.Background()))
			op.Release()
			require.Empty(t, reported, "the machine is still running")
			requests[1].reply()
			closeDriver(t, d)
		}
		require.Equal(t, []sm.FailureCode{sm.FailDeadline}, reported)
	})
}

// detachingMachine returns to its caller on cancellation but keeps running, like a commit whose outcome is unknown.
type detachingMachine struct{ fakeMachine }

func (m *detachingMachine) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventCancel {
		out.Answer()
		return
	}
	m.fakeMachine.Step(env, ev, out)
}

// The caller is cancelled while it waits on an empty mailbox. Later replies must wake the loop, not the caller.
func TestReplyAfterCancelWakesLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		op := NewPool[detachingMachine](d, key.Codec{}).Op()
		op.Machine.init(2, 2)
		require.NoError(t, op.Run(ctx))
		op.Release()
		for _, r := range f.take() {
			r.reply()
		}
		closeDriver(t, d)
	})
}

// funcWaiter is a [Waiter] that calls a function instead of blocking.
type funcWaiter func()

func (s funcWaiter) Wait(context.Context) { s() }
func (s funcWaiter) Wake()                {}

// If EventCancel is in the same batch as the reply that produces the result, it must not cancel the background work.
func TestNoCancelAfterResult(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	var requests []request
	d, f := startDriver(func(cfg *Config) {
		cfg.Host.NewWaiter = func() Waiter {
			return funcWaiter(func() {
				cancel()
				requests[0].reply()
			})
		}
	})
	f.submit = func(r request) { requests = append(requests, r) }
	op := fakePool(d).Op()
	op.Machine.init(2, 1)
	require.NoError(t, op.Run(ctx))
	require.Equal(t, ports.EventCancel, op.op.batch[op.op.next].Kind)
	f.submit = nil
	op.Release()
	requests[1].reply()
	closeDriver(t, d)
	require.False(t, op.Machine.cancelled)
	require.Equal(t, []ports.EventKind{ports.EventStart, ports.EventReply, ports.EventReply}, op.Machine.seen)
}

type countingLease struct{ releases atomic.Int64 }

func (c *countingLease) Release() { c.releases.Add(1) }

// Late and duplicate replies have no effect on a state machine, and their leases are released.
func TestLateAndDuplicateRepliesAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		pool := fakePool(d)
		lease := &countingLease{}
		var requests []request
		f.submit = func(r request) {
			requests = append(requests, r)
			for range 2 {
				r.sink.Post(ports.Event{Kind: ports.EventReply, Tok: r.tok, Lease: lease})
			}
		}
		op := pool.Op()
		op.Machine.init(2, 1)
		require.NoError(t, op.Run(context.Background()))
		op.Release()
		synctest.Wait()
		require.Equal(t, 2, op.Machine.replies)
		require.EqualValues(t, 4, lease.releases.Load(), "those left in the batch at the end, too")
		require.Nil(t, op.op.env.Regions, "an idle operation holds no view")

		late := func() {
			for _, r := range requests {
				r.sink.Post(ports.Event{Kind: ports.EventReply, Tok: r.tok, Lease: lease})
			}
		}
		late()
		require.EqualValues(t, 6, lease.releases.Load())
		f.submit = func(request) { late() }
		again := pool.Op()
		require.Same(t, op, again)
		again.Machine.init(1, 1)
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		require.NoError(t, again.Run(ctx))
		require.Zero(t, again.Machine.replies, "generations continue when an operation is reused")
		require.Len(t, again.Machine.instants, 2, "only start and cancel are stepped: stale replies are dropped")
		require.EqualValues(t, 8, lease.releases.Load())
		late()
		again.Release()
		require.EqualValues(t, 10, lease.releases.Load(), "those left in the mailbox at the end")
		closeDriver(t, d)
		late()
		require.EqualValues(t, 12, lease.releases.Load())
	})
}

func TestDropsReportsTheTokensOfFinishedUses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		pool := fakePool(d)
		var earlier []request
		drops := func(r request) bool { return r.sink.(*operation).Drops(r.tok) }
		f.submit = func(r request) {
			require.False(t, drops(r))
			for _, old := range earlier {
				require.Same(t, r.sink, old.sink)
				require.True(t, drops(old), "the operation has been reused")
			}
			earlier = append(earlier, r)
			r.reply()
		}
		for i := range 2 {
			op := pool.Op()
			op.Machine.init(1, 1)
			require.NoError(t, op.Run(context.Background()))
			op.Release()
			require.True(t, drops(earlier[i]), "the operation has finished")
		}
		closeDriver(t, d)
	})
}

// Every event has a time, and the times that a state machine sees never go back.
func TestEventTimesAreMonotonic(t *testing.T) {
	d, f := startDriver(nil)
	f.submit = func(r request) {
		for _, now := range []ports.Instant{0, 1, ports.Never} {
			r.sink.Post(ports.Event{Kind: ports.EventLost, Tok: ports.Tok{Gen: r.tok.Gen + 100}, Now: now})
		}
		r.reply()
	}
	op := fakePool(d).Op()
	op.Machine.init(1, 1)
	require.NoError(t, op.Run(context.Background()))
	seen := op.Machine.instants
	require.Len(t, seen, 5)
	for i := 1; i < len(seen); i++ {
		require.GreaterOrEqual(t, seen[i], seen[i-1])
	}
	require.NotZero(t, seen[0])
	require.Equal(t, ports.Never, seen[4])
	op.Release()
	closeDriver(t, d)
}

// An idle operation retains no data of its previous use.
func TestIdleMachinesForget(t *testing.T) {
	d, f := startDriver(nil)
	f.submit = request.reply
	op := NewPool[forgettingMachine](d, key.Codec{}).Op()
	op.Machine.init(1, 1)
	require.NoError(t, op.Run(context.Background()))
	op.Release()
	require.Equal(t, forgettingMachine{forgetCalls: 1}, op.Machine)
	require.NoError(t, d.Sleep(context.Background(), 1))
	require.Zero(t, d.sleeps.Op().Machine)
	closeDriver(t, d)
}

type forgettingMachine struct {
	fakeMachine
	forgetCalls int
}

func (m *forgettingMachine) Forget() { *m = forgettingMachine{forgetCalls: m.forgetCalls + 1} }

func TestReleaseWithoutRunRecycles(t *testing.T) {
	d, _ := startDriver(nil)
	pool := fakePool(d)
	op := pool.Op()
	op.Release()
	require.Same(t, op, pool.Op())
	closeDriver(t, d)
}

// Replies, cancellations and hand-overs race in many concurrent operations. Run with -race.
func TestConcurrentOperationsDoNotRace(t *testing.T) {
	d, f := startDriver(nil)
	pool := fakePool(d)
	f.submit = func(r request) {
		go func() {
			r.reply()
			r.reply()
		}()
	}
	var done sync.WaitGroup
	for range 8 {
		done.Go(func() {
			for i := range 200 {
				ctx, cancel := context.WithCancel(context.Background())
				if i%3 == 0 {
					go cancel()
				}
				op := pool.Op()
				op.Machine.init(4, 1+i%4)
				if err := op.Run(ctx); err != nil {
					t.Error(err)
				}
				if m := &op.Machine; !m.cancelled && m.replies != m.answerAt {
					t.Errorf("returned after %d replies and not %d", m.replies, m.answerAt)
				}
				op.Release()
				cancel()
			}
		})
	}
	done.Wait()
	closeDriver(t, d)
	require.Zero(t, d.activeOps.Load())
}

// uncancellableMachine ignores EventCancel.
type uncancellableMachine struct{ fakeMachine }

func (m *uncancellableMachine) Step(env *sm.Env, ev *ports.Event, out *sm.Effects) {
	if ev.Kind == ports.EventCancel {
		m.seen = append(m.seen, ev.Kind)
		return
	}
	m.fakeMachine.Step(env, ev, out)
}
