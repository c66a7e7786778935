package drive

import (
	"context"
	"time"
)

// Waiter is where the caller of one operation waits. It is used for many
// operations, one after the other.
type Waiter interface {
	// Wait returns once Wake was called after the last Wait returned, at once if it
	// was called already; and when ctx is done. It may return for no reason.
	Wait(ctx context.Context)
	// Wake may be called from any goroutine that posts events. It never blocks and
	// does not run the waiting caller.
	Wake()
}

// InlineWaiter is a [Waiter] that can step a machine without resuming its caller.
//
// Deprecated: the driver never calls Await. Implement [Waiter].
type InlineWaiter interface {
	Waiter
	// Await calls proceed whenever Wait would return, until it reports true, and returns its error. A panic of
	// proceed goes on in the caller.
	Await(ctx context.Context, proceed func(context.Context) (bool, error)) error
}

// Host says how callers wait and where hosted machines are stepped. The zero Host is production's, also for tests in a
// synctest bubble and for a simulated cluster that runs in real time: callers block their goroutines, and hosted
// machines have a few goroutines of their own.
//
// A simulated host that owns the only running goroutine sets all fields. Its callers are coroutines, whose Wait yields
// to the host's scheduler; Wake notes that the coroutine may be resumed. Its contexts must end at its own instants, and
// the host then resumes the callers that wait under them. Close has to be called by a coroutine while operations run.
type Host struct {
	// NewWaiter makes a waiter; nil means one that blocks its goroutine. A waiter belongs to the caller that is in
	// Wait, not to the one that made it.
	NewWaiter func() Waiter
	// Direct makes each post to a hosted machine step it at once, on the poster's goroutine. Everything that reaches
	// the driver must then come from one goroutine (or coroutines that run one at a time). A post from inside a step is
	// queued, never nested.
	Direct bool
	// Until returns the time left until a context's deadline; nil means time.Until.
	Until func(deadline time.Time) time.Duration
	// Enter, when set, is called at the beginning of every use of the driver, before shared state is touched. A
	// simulated host whose callers are ordinary goroutines blocks them there, to let them go on one at a time.
	Enter func()
	// AfterFunc calls f when ctx has ended, unless stop was called before; nil means [context.AfterFunc]. On a
	// simulated host whose callers are coroutines, f must not run on another goroutine.
	AfterFunc func(ctx context.Context, f func()) (stop func() bool)
	// CanWait reports whether the present caller can wait; nil means that all can. A simulated host whose callers are
	// coroutines cannot suspend the goroutine that runs them, which may nevertheless close an idle client.
	CanWait func() bool
	// Started, when set, is given the new driver. A simulated host asks it for [Driver.Unfinished] when a run is stuck.
	Started func(*Driver)
}

// CanWait reports whether the host can suspend the present caller.
func (d *Driver) CanWait() bool { return d.cfg.Host.CanWait == nil || d.cfg.Host.CanWait() }
