package embed

import (
	"context"
	"math"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/ports"
)

// Tasks opens a client that only the tasks of a world use, with contexts made by
// [Context]. Everything that it does is decided by the world's chooser and by seed.
// Broken invariants panic.
func Tasks(w *sim.World, name string, seed uint64, opts ...app.ClientOption) (*app.Client, *sim.Client, error) {
	process := w.Client(name)
	db, err := tasks(w, process, process, process, seed, opts)
	return db, process, err
}

// tasks opens a client of a process that reaches the stores through network, and PD through placement.
func tasks(
	w *sim.World, process *sim.Client, network ports.Network, placement ports.Placement, seed uint64,
	opts []app.ClientOption,
) (*app.Client, error) {
	host := drive.Host{
		NewWaiter: func() drive.Waiter { return &waiter{world: w} },
		Direct:    true,
		Until:     func(deadline time.Time) time.Duration { return until(deadline, w.Now()) },
		AfterFunc: afterEnd,
		CanWait:   func() bool { return w.Current() != nil },
	}
	own := []app.ClientOption{app.WithHost(host), app.WithSeed(seed), app.WithPanics()}
	return app.New(app.Ports{
		Network: network, Oracle: process, Placement: placement, Timers: process, Keyspace: w.Keyspace,
		Close: process.Close,
	}, append(own, opts...)...)
}

// waiter suspends the task that waits.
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

// clockTime is what a world's instant is in contexts; only differences matter.
func clockTime(at ports.Instant) time.Time { return time.Unix(0, int64(at)).UTC() }

// until returns the time from an instant to a deadline. Each call of a client asks for it, and a difference of
// nanoseconds costs less than one of times.
func until(deadline time.Time, now ports.Instant) time.Duration {
	if s := deadline.Unix(); s < 0 || s > math.MaxUint32 { // nanoseconds may overflow
		return deadline.Sub(clockTime(now))
	}
	return time.Duration(deadline.UnixNano() - int64(now))
}
