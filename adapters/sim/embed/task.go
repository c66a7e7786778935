package embed

import (
	"context"
	"math"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/drive"
	"github.com/tikvx/tikvx/ports"
)

// Tasks opens a client that only the tasks of a world may use, with contexts from [Context]. It also returns the
// client's simulated process. The world's chooser and seed determine everything that the client does. The client panics
// if one of its invariants is violated. An [app.AdmitHook] runs as a task, and waits with w.Current().Sleep.
func Tasks(w *sim.World, name string, seed uint64, opts ...app.ClientOption) (*app.Client, *sim.Client, error) {
	process := w.Client(name)
	host := drive.Host{
		NewWaiter: func() drive.Waiter { return &waiter{world: w} },
		Direct:    true,
		Until:     func(deadline time.Time) time.Duration { return until(deadline, w.Now()) },
		AfterFunc: afterDone,
		Go:        func(f func()) { w.Go(name+".admit", func(*sim.Task) { f() }) },
		CanWait:   func() bool { return w.Current() != nil },
	}
	defaults := []app.ClientOption{app.WithHost(host), app.WithSeed(seed), app.WithPanics()}
	db, err := app.New(app.Ports{
		Network: process, Oracle: process, Placement: process, Timers: process, Keyspace: w.Keyspace,
		Close: process.Close,
	}, append(defaults, opts...)...)
	return db, process, err
}

// waiter parks the current task while its call waits for the driver.
type waiter struct {
	world *sim.World
	task  *sim.Task
	woken bool
}

// Wait implements [drive.Waiter].
func (w *waiter) Wait(ctx context.Context) {
	if !w.woken && ctx.Err() == nil {
		w.task = w.world.Current()
		w.task.Park()
		w.task = nil
	}
	w.woken = false
}

// Wake implements [drive.Waiter].
func (w *waiter) Wake() {
	w.woken = true
	if w.task != nil {
		w.task.Unpark()
	}
}

// clockTime converts an instant of the world to a context deadline. Only differences between such times are meaningful.
func clockTime(at ports.Instant) time.Time { return time.Unix(0, int64(at)).UTC() }

// until returns the duration from now to a deadline. It subtracts nanoseconds, which is cheaper than Time.Sub, because
// every client call needs the result.
func until(deadline time.Time, now ports.Instant) time.Duration {
	if s := deadline.Unix(); s < 0 || s > math.MaxUint32 { // nanoseconds may overflow
		return deadline.Sub(clockTime(now))
	}
	return time.Duration(deadline.UnixNano() - int64(now))
}
