package drive

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/ports"
)

// StalledError is returned by Drain and Close if their context has no deadline and the operations have stalled: for
// [Config.StallTimeout], no call was running within its own deadlines, and no background operation got a successful
// response from a store or from PD.
type StalledError struct{ Timeout time.Duration }

// Error implements error.
func (e *StalledError) Error() string { return "no progress for " + e.Timeout.String() }

// awaitIdle waits until no operation is running, ctx is done, or the operations have stalled.
func (d *Driver) awaitIdle(ctx context.Context) error {
	_, hasDeadline := ctx.Deadline()
	timeout := d.cfg.StallTimeout
	var stallDeadline ports.Instant
	for d.activeOps.Load() > 0 && !d.aborted.Load() {
		if err := ctx.Err(); err != nil {
			return err
		}
		if !hasDeadline && timeout > 0 && d.Now() >= stallDeadline {
			d.admit()
			now := d.Now()
			if stallDeadline = d.lastActive(now).Add(timeout); stallDeadline <= now {
				return &StalledError{Timeout: timeout}
			}
			d.cfg.Timers.Arm(stallDeadline, ports.Tok{}, wakeSink{d.closeWaiter})
		}
		d.closeWaiter.Wait(ctx)
	}
	return nil
}

// wakeSink is a timer's [ports.Sink] that wakes a waiter.
type wakeSink struct{ waiter Waiter }

// Post implements [ports.Sink].
func (w wakeSink) Post(ports.Event) { w.waiter.Wake() }

// lastActive returns the last time, at most now, at which an operation made progress or a call was active. A call is
// active while it executes, including in a hook or callback, and while it waits for an effect whose deadline has not
// passed. The first call of lastActive counts as progress.
func (d *Driver) lastActive(now ports.Instant) ports.Instant {
	d.lastProgress.CompareAndSwap(0, int64(max(now, 1)))
	var last ports.Instant
	for _, o := range d.registry.all() {
		o.mu.Lock()
		switch {
		case o.runner != caller, o.parked:
		case o.waiting:
			last = max(last, o.waitDeadline)
		default:
			last = now
		}
		o.mu.Unlock()
	}
	// load lastProgress last: a call may just have finished
	return min(max(last, ports.Instant(d.lastProgress.Load())), now)
}

// noteProgress records progress for every step of a call, and for a step of a background operation that handles a
// successful response. Backoffs, region errors and the steps of tables do not count.
func (o *operation) noteProgress(ev *ports.Event) {
	served := ev.Kind == ports.EventPlaced ||
		ev.Kind == ports.EventReply && ev.Reply != nil && ports.FaultOf(ev.Reply) == nil
	if o.owner != nil && (served || o.runner == caller) {
		o.driver.recordProgress()
	}
}

// recordProgress sets lastProgress to the current time, if Drain or Close is tracking progress.
func (d *Driver) recordProgress() {
	if d.lastProgress.Load() != 0 {
		d.lastProgress.Store(int64(max(d.Now(), 1)))
	}
}

// Unfinished describes the running operations, without keys or values. After Close it returns the operations that Close
// abandoned. Before Close it may be called only if Host.Direct is set. On other hosts a call's state cannot be read
// safely, so the call is described as "a call".
func (d *Driver) Unfinished() []string {
	if abandoned := d.abandonedOps.Load(); abandoned != nil {
		return *abandoned
	}
	var list []string
	for _, o := range d.registry.all() {
		o.mu.Lock()
		by, parked := o.runner, o.parked
		o.mu.Unlock()
		switch {
		case by == unused, parked, o.owner == nil:
		case by == caller && !d.cfg.Host.Direct:
			list = append(list, "a call")
		default:
			list = append(list, o.machine.String())
		}
	}
	return list
}
