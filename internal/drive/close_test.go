package drive

import (
	"context"
	"log/slog"
	"math"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

func TestCloseWaitsForOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		pool := fakePool(d)
		began := time.Now()
		delay := time.Second
		f.submit = func(r request) {
			time.AfterFunc(delay, r.reply)
			delay += time.Second
		}
		waits := make(chan error)
		go func() {
			op := pool.Op()
			op.Machine.init(3, 2) // returns after two seconds, and is done after three
			err := op.Run(context.Background())
			op.Release()
			waits <- err
		}()
		closed := make(chan time.Duration)
		synctest.Wait()
		go func() {
			closeDriver(t, d)
			closed <- time.Since(began)
		}()
		synctest.Wait()
		require.Equal(t, ErrClosed, pool.Op().Run(context.Background()))
		require.Equal(t, ErrClosed, d.Sleep(context.Background(), time.Second))
		require.Equal(t, ErrClosed, d.Close(context.Background()))
		require.NoError(t, <-waits)
		require.Equal(t, 2*time.Second, time.Since(began))
		require.Equal(t, 3*time.Second, <-closed)
	})
}

// When the context of Close expires, waiting callers get ErrClosed and background operations are abandoned.
func TestCloseAbandonsOperationsAtItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		pool := fakePool(d)
		var requests []request
		hosted := pool.Op()
		hosted.Machine.init(2, 1)
		time.AfterFunc(time.Millisecond, func() {
			requests = f.take()
			requests[0].reply()
		})
		require.NoError(t, hosted.Run(context.Background()))
		hosted.Release()

		waits := make(chan error)
		released := make(chan bool)
		go func() {
			op := pool.Op()
			op.Machine.init(1, 1)
			err := op.Run(context.Background())
			waits <- err
			advanceTime(time.Second)
			op.Release()
			close(released)
		}()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		closed := make(chan error)
		began := time.Now()
		go func() { closed <- d.Close(ctx) }()
		require.Equal(t, ErrClosed, <-waits)
		require.Equal(t, context.DeadlineExceeded, <-closed)
		require.Equal(t, 2*time.Second, time.Since(began), "Close returns when no operation is in use any more")
		<-released
		for _, r := range append(f.take(), requests...) {
			r.reply()
		}
		require.Equal(t, 1, hosted.Machine.replies)
		require.Empty(t, pool.free, "an abandoned operation is not reused")
		f.sink.Post(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactStoreAlive}})
		for _, table := range d.tables.list {
			require.Empty(t, table.op.events, "tables are closed, too")
		}
	})
}

// Close stops a loop even if its queue never becomes empty.
func TestCloseEndsBusyLoops(t *testing.T) {
	d, f := startDriver(nil)
	f.submit = request.reply
	op := NewPool[chain](d, key.Codec{}).Op()
	op.Machine = chain{want: math.MaxInt}
	require.NoError(t, op.Run(context.Background()))
	op.Release()
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	require.Equal(t, context.Canceled, d.Close(ctx))
}

// An operation that moves to the background after Close has stopped waiting is dropped at once.
func TestHandOverAfterCloseDropsOperation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f := startDriver(nil)
		answered := false
		f.submit = func(r request) {
			if !answered {
				answered = true
				r.reply()
			}
		}
		op := fakePool(d).Op()
		op.Machine.init(2, 1)
		require.NoError(t, op.Run(context.Background()))
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		closed := make(chan error)
		go func() { closed <- d.Close(ctx) }()
		synctest.Wait()
		op.Release()
		require.Equal(t, context.Canceled, <-closed)
	})
}

// pausingContext blocks the caller that asks for a value until resume is closed. An operation asks after the driver has
// counted it, and before Close can find it.
type pausingContext struct {
	context.Context
	resume chan struct{}
}

func (c pausingContext) Value(any) any {
	<-c.resume
	return nil
}

// closeDuring closes a driver while start is paused in its context, and returns the errors of both.
func closeDuring(ctx context.Context, d *Driver, start func(context.Context) error) (startErr, closeErr error) {
	d.metered.Store(true)
	paused := pausingContext{context.Background(), make(chan struct{})}
	started, closed := make(chan error), make(chan error)
	go func() { started <- start(paused) }()
	synctest.Wait()
	go func() { closed <- d.Close(ctx) }()
	synctest.Wait()
	close(paused.resume)
	return <-started, <-closed
}

// Close cancels an operation that starts in the background meanwhile, or drops it if the loops have stopped.
func TestCloseEndsAnOperationThatIsBeingHosted(t *testing.T) {
	for _, ended := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			d, _ := startDriver(nil)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var wantStart error
			if ended {
				cancel()
				wantStart = ErrClosed
			}
			wantClose := ctx.Err()
			startErr, closeErr := closeDuring(ctx, d, func(ctx context.Context) error {
				_, err := NewPool[keptMachine](d, key.Codec{}).HostFor(ctx, func(m *keptMachine) { m.onCancel = func() {} })
				return err
			})
			require.Equal(t, []error{wantStart, wantClose}, []error{startErr, closeErr})
		})
	}
}

func TestCloseCancelsAnEndableOperationThatIsStarting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := startDriver(nil)
		began := time.Now()
		startErr, closeErr := closeDuring(t.Context(), d, func(ctx context.Context) error { return d.Await(ctx, time.Hour) })
		require.Equal(t, []error{ErrClosed, nil}, []error{startErr, closeErr})
		require.Zero(t, time.Since(began))
	})
}

// Sleep reuses the operation of an Await that Drain has rejected.
func TestDrainDoesNotShortenASleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := startDriver(nil)
		defer closeDriver(t, d)
		require.NoError(t, d.Drain(t.Context()))
		require.Equal(t, ErrClosed, d.Await(t.Context(), time.Hour))
		began := time.Now()
		require.NoError(t, d.Sleep(t.Context(), time.Second))
		require.Equal(t, time.Second, time.Since(began))
	})
}

func TestDriversShareNoState(t *testing.T) {
	a, fa := startDriver(nil)
	b, fb := startDriver(nil)
	fa.submit, fb.submit = request.reply, request.reply
	closeDriver(t, a)
	op := fakePool(b).Op()
	op.Machine.init(1, 1)
	require.NoError(t, op.Run(context.Background()))
	op.Release()
	require.Equal(t, a.draws.Load()+1, b.draws.Load())
	closeDriver(t, b)
}

// panicVisitor panics when the named state machine handles an event of the given kind.
type panicVisitor struct {
	machine string
	kind    ports.EventKind
}

func (s *panicVisitor) Visit(machine, _ string, kind ports.EventKind) {
	if machine == s.machine && kind == s.kind {
		panic("sabotage")
	}
}

// startWithPanic starts a driver that has s as its visitor and recovers from panics.
func startWithPanic(s *panicVisitor, changes ...func(*Config)) (*Driver, *fakePorts, *sharedLog) {
	var log sharedLog
	d, f := startDriver(func(cfg *Config) {
		cfg.LetPanic, cfg.Visitor = false, s
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		for _, change := range changes {
			change(cfg)
		}
	})
	return d, f, &log
}

func TestPanicFailsOperation(t *testing.T) {
	hooks := &brokenLog{}
	d, f, log := startWithPanic(&panicVisitor{machine: "toy", kind: ports.EventLost},
		func(cfg *Config) { cfg.Hooks = hooks })
	f.submit = func(r request) {
		r.reply()
		r.sink.Post(ports.Event{Kind: ports.EventLost, Tok: r.tok})
	}
	pool := fakePool(d)
	op := pool.Op()
	op.Machine.init(2, 2)
	err := op.Run(context.Background())
	require.Equal(t, &BrokenError{Machine: "toy", Panic: "sabotage", Committing: true}, err)
	require.EqualError(t, err, "internal error in toy: sabotage")
	require.Contains(t, log.String(), "sabotage")
	require.Equal(t, []*BrokenError{err.(*BrokenError)}, hooks.list)
	op.Release()
	require.Empty(t, pool.free)
	closeDriver(t, d)
}

// brokenLog is a [Hooks] that records the errors passed to OnBroken.
type brokenLog struct{ list []*BrokenError }

func (*brokenLog) OnRequestStart(ctx context.Context, _ ports.RequestStart) context.Context {
	return ctx
}
func (*brokenLog) OnRequestEnd(context.Context, ports.RequestEnd)               {}
func (*brokenLog) OnLockMet(context.Context, ports.LockMet)                     {}
func (*brokenLog) OnPause(context.Context, ports.Pause)                         {}
func (*brokenLog) OnBackground(context.Context, ports.Background)               {}
func (*brokenLog) OnHosted(context.Context, string, time.Duration, *sm.Failure) {}
func (b *brokenLog) OnBroken(_ context.Context, err *BrokenError)               { b.list = append(b.list, err) }

func TestPanicInBackgroundIsLogged(t *testing.T) {
	d, f, log := startWithPanic(&panicVisitor{machine: "toy", kind: ports.EventLost})
	var requests []request
	f.submit = func(r request) {
		requests = append(requests, r)
		if len(requests) == 2 {
			requests[0].reply()
		}
	}
	pool := fakePool(d)
	op := pool.Op()
	op.Machine.init(2, 1)
	require.NoError(t, op.Run(context.Background()))
	op.Release()
	requests[1].sink.Post(ports.Event{Kind: ports.EventLost, Tok: requests[1].tok})
	closeDriver(t, d)
	require.Empty(t, pool.free)
	require.Contains(t, log.String(), "sabotage")
}

// If a state machine's String method panics too, the error must assume that a commit was in progress.
func TestUndescribableMachineCountsAsCommitting(t *testing.T) {
	require.Equal(t, &BrokenError{Machine: "a machine", Panic: "x", Committing: true},
		newBrokenError(panickingStringer{}, "x"))
	require.False(t, newBrokenError(&sleep{}, "x").Committing)
}

type panickingStringer struct{ sm.Machine }

func (panickingStringer) String() string { panic("no words") }

// A shared table, such as the region cache, that has panicked is unreliable, so current and new operations fail.
func TestPanicInTableFailsAllOperations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f, _ := startWithPanic(&panicVisitor{machine: "route.StoreTable", kind: ports.EventLearn})
		want := &BrokenError{
			Machine: "route.StoreTable calm: 0 stores, 0 waiters", Panic: "sabotage",
		}
		waits := make(chan error)
		go func() {
			op := fakePool(d).Op()
			op.Machine.init(1, 1)
			err := op.Run(context.Background())
			op.Release()
			waits <- err
		}()
		synctest.Wait()
		f.sink.Post(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactStoreAlive}})
		require.Equal(t, want, <-waits)
		require.Equal(t, want, fakePool(d).Op().Run(context.Background()))
		closeDriver(t, d)
	})
}

// The panic stops the loops, so the background operation for which Drain waits will never finish.
func TestPanicInTableEndsADrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, f, _ := startWithPanic(&panicVisitor{machine: "route.StoreTable", kind: ports.EventLearn})
		defer closeDriver(t, d)
		op := fakePool(d).Op()
		op.Machine.init(2, 1)
		time.AfterFunc(time.Millisecond, func() { f.take()[0].reply() })
		require.NoError(t, op.Run(t.Context()))
		op.Release()
		time.AfterFunc(time.Second, func() {
			f.sink.Post(ports.Event{Kind: ports.EventLearn, Fact: &ports.Fact{Kind: ports.FactStoreAlive}})
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		require.NoError(t, d.Drain(ctx))
		require.Equal(t, time.Second, time.Since(began))
	})
}

func TestLetPanicPropagatesPanic(t *testing.T) {
	d, _ := startDriver(func(cfg *Config) { cfg.Visitor = &panicVisitor{"toy", ports.EventStart} })
	pool := fakePool(d)
	op := pool.Op()
	require.PanicsWithValue(t, "sabotage", func() { _ = op.Run(context.Background()) })
	closeDriver(t, d) // returns although the operation has not been released
	op.Release()
	require.Empty(t, pool.free)
}

// A panic in a port fails the calling operation, both on the caller's goroutine and on a loop, because only some of the
// step's requests may have been sent.
func TestPanicInPortFailsOperation(t *testing.T) {
	for _, loop := range []bool{false, true} {
		d, f, log := startWithPanic(&panicVisitor{})
		f.submit = request.reply
		pool := NewPool[chain](d, key.Codec{})
		op := pool.Op()
		op.Machine = chain{want: 100}
		calls := 0
		f.submit = func(r request) {
			if calls++; !loop || calls > 1 {
				panic("sabotage")
			}
			r.reply()
		}
		err := op.Run(context.Background())
		op.Release()
		if loop {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, "sabotage")
		}
		closeDriver(t, d)
		require.Empty(t, pool.free)
		require.Contains(t, log.String(), "sabotage")
	}
}

// runtime.Goexit on a loop's goroutine aborts the driver, and Close still returns.
func TestGoexitOnLoopAbortsDriver(t *testing.T) {
	d, f := startDriver(nil)
	answered := false
	f.submit = func(r request) {
		if answered {
			runtime.Goexit()
		}
		answered = true
		r.reply()
	}
	op := NewPool[chain](d, key.Codec{}).Op()
	op.Machine = chain{want: 100}
	require.NoError(t, op.Run(context.Background()))
	op.Release()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	require.NoError(t, d.Close(ctx))
	require.ErrorContains(t, fakePool(d).Op().Run(context.Background()), "Goexit")
}
