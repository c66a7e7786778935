package drive

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// StalledError is returned by Drain and Close when they give up under a context without a deadline: for
// [Config.StallTimeout] no call was within its own limits, and no hosted operation was served by a store or by PD.
type StalledError struct{ Timeout time.Duration }

// Error implements error.
func (e *StalledError) Error() string { return "no progress for " + e.Timeout.String() }

// awaitIdle waits until no operation runs, ctx is done, or the operations have stalled.
func (d *Driver) awaitIdle(ctx context.Context) error {
	_, limited := ctx.Deadline()
	timeout := d.cfg.StallTimeout
	var alarm ports.Instant
	for d.live.Load() > 0 && !d.aborted.Load() {
		if err := ctx.Err(); err != nil {
			return err
		}
		if !limited && timeout > 0 && d.Now() >= alarm {
			d.admit()
			now := d.Now()
			if alarm = d.lastActive(now).Add(timeout); alarm <= now {
				return &StalledError{Timeout: timeout}
			}
			d.cfg.Timers.Arm(alarm, ports.Tok{}, wakeUp{d.closer})
		}
		d.closer.Wait(ctx)
	}
	return nil
}

// wakeUp is the sink of a timer that wakes a waiter.
type wakeUp struct{ waiter Waiter }

// Post implements [ports.Sink].
func (w wakeUp) Post(ports.Event) { w.waiter.Wake() }

// lastActive returns the last instant, now at most, at which an operation made progress or a call was within its
// limits. A call is so while it runs, in a hook or a callback too, and while it awaits an effect whose deadline has not
// passed. The first use counts as progress.
func (d *Driver) lastActive(now ports.Instant) ports.Instant {
	d.progressed.CompareAndSwap(0, int64(max(now, 1)))
	var last ports.Instant
	for _, o := range d.registry.all() {
		o.mu.Lock()
		switch {
		case o.runner != caller:
		case o.waiting:
			last = max(last, o.waitsUntil)
		default:
			last = now
		}
		o.mu.Unlock()
	}
	return min(max(last, ports.Instant(d.progressed.Load())), now) // read last: a call may have ended meanwhile
}

// noteProgress records a step that counts as progress: any step of a call, and of a hosted operation one for a request
// that was served. Backoffs and region errors do not count, nor does what tables do.
func (o *operation) noteProgress(ev *ports.Event) {
	served := ev.Kind == ports.EventPlaced ||
		ev.Kind == ports.EventReply && ev.Reply != nil && ports.FaultOf(ev.Reply) == nil
	if o.owner != nil && (served || o.runner == caller) {
		o.driver.progress()
	}
}

// progress records progress at the current instant, if Drain or Close watches for it.
func (d *Driver) progress() {
	if d.progressed.Load() != 0 {
		d.progressed.Store(int64(max(d.Now(), 1)))
	}
}

// Unfinished describes the operations that run, without keys or values. It may be called after Close, and then returns
// those that Close has given up; before, only on a direct host. On other hosts the state of a call cannot be read.
func (d *Driver) Unfinished() []string {
	if given := d.givenUp.Load(); given != nil {
		return *given
	}
	var list []string
	for _, o := range d.registry.all() {
		o.mu.Lock()
		by := o.runner
		o.mu.Unlock()
		switch {
		case by == unused, o.owner == nil:
		case by == caller && !d.cfg.Host.Direct:
			list = append(list, "a call")
		default:
			list = append(list, o.machine.String())
		}
	}
	return list
}
