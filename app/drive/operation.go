package drive

import (
	"context"
	"math"
	"slices"
	"sync"

	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// runner says where an operation's machine is stepped.
type runner uint8

const (
	// unused: the operation has not begun or is finished; events that are posted to it are dropped.
	unused runner = iota
	// caller: the goroutine that called Run.
	caller
	// hosted: a loop.
	hosted
)

// operation is a root machine with its mailbox. Everything but the mailbox belongs
// to the runner, and goes over to the next one under the mailbox's lock.
//
//	unused ──run──▶ caller ──Release──▶ hosted ──Done──▶ unused
//	  ▲               │ Done, broken, closed
//	  └───────────────┘
type operation struct {
	driver  *Driver
	machine sm.Machine
	id      uint64
	env     sm.Env
	out     sm.Effects
	// seen are the views that env holds.
	seen *views
	// now is the newest instant that the machine has seen.
	now ports.Instant
	// due is the latest deadline of the effects since the operation was last idle.
	due ports.Instant
	// batch holds the events that were taken from the mailbox; those before next
	// were stepped.
	batch []ports.Event
	next  int
	// entered: the operation counts as live, begun since it was last idle.
	entered, answered, cancelled, closed bool
	// awaited: the machine has waited for a table ([sm.Effects.Await]).
	awaited bool
	// unseeded: the machine is a table that uses no random numbers.
	unseeded bool

	broken *BrokenError
	waiter Waiter
	loop   *loop
	observation
	// after, when set, runs between a step and its effects (tables publish there).
	after func()
	// owner takes the operation back when its machine is done; nil for tables.
	owner recycler
	// job names what the operation does on a loop, for hooks; "" if that is not reported.
	job string

	mailbox
}

// mailbox is what other goroutines may touch.
type mailbox struct {
	mu     sync.Mutex
	runner runner
	// events were posted and not yet taken, oldest first.
	events []ports.Event
	// waiting: the caller has found the mailbox empty and has to be woken by the next event.
	waiting bool
	// waitsUntil is what due was when the caller began to wait.
	waitsUntil ports.Instant
	// queued: the operation is in the loop's queue, or is being stepped.
	queued bool
	// past is the newest generation of the operation's previous uses.
	past uint32
	// kept: the operation lives until it is cancelled.
	kept bool
}

type recycler interface{ recycle() }

// prepare makes an operation for a machine; it is done once in its life.
func (o *operation) prepare(d *Driver, machine sm.Machine, codec key.Codec) {
	o.driver, o.machine = d, machine
	o.env.Codec, o.env.Knobs, o.env.Visitor = codec, &d.cfg.Knobs, d.cfg.Visitor
	d.registry.add(o)
	o.env.SetGen(firstGen(d.cfg.Seed, o.id))
}

// firstGen returns the generation after which the tokens of an operation begin: at most
// 63 before the greatest one. Each operation thus passes the end of the generations early
// in its life, in every test and simulated run, and not after days of service.
func firstGen(seed, id uint64) uint32 {
	r := sm.NewRand(seed ^ id<<32)
	return math.MaxUint32 - uint32(r.Uint64()%64)
}

// Post implements [ports.Sink]. A late answer is dropped: here if the operation is finished or in use again, otherwise
// by its machine.
func (o *operation) Post(ev ports.Event) {
	if ev.Now == 0 {
		ev.Now = o.driver.cfg.Timers.Now()
	}
	o.mu.Lock()
	if o.runner == unused || o.staleToken(ev.Tok) {
		o.mu.Unlock()
		if ev.Lease != nil {
			ev.Lease.Release()
		}
		return
	}
	o.events = append(o.events, ev)
	wake, queue := o.waiting, o.runner == hosted && !o.queued
	o.waiting = false
	o.queued = o.queued || queue
	o.mu.Unlock()
	switch {
	case wake:
		o.waiter.Wake()
	case queue:
		o.loop.add(o)
	}
}

// staleToken reports whether a token comes from a previous use of the operation. The machine would ignore such an
// answer, but only after its caller was woken, and they are frequent: every commit arms a timer for its first
// heartbeat, which cannot be disarmed and mostly fires when the operation is in use again. Tables are never reused. The
// lock is held.
func (o *operation) staleToken(tok ports.Tok) bool {
	return o.owner != nil && int32(tok.Gen-o.past) <= 0
}

// run begins the machine and steps it until it has answered.
func (o *operation) run(ctx context.Context) error {
	if err := o.driver.enter(); err != nil {
		return err
	}
	o.entered = true
	o.observe(ctx)
	return o.guard(ctx, true)
}

// resume steps a machine that has answered in the middle of its work until it answers again. The machine gets another
// EventStart, behind what was posted meanwhile, unless ctx has ended.
func (o *operation) resume(ctx context.Context) error {
	o.answered = false
	o.observe(ctx)
	now := o.driver.cfg.Timers.Now()
	if ctx.Err() != nil && !o.cancelled {
		o.cancelled = true
		o.batch = append(o.batch, ports.Event{Kind: ports.EventCancel, Now: now})
	} else {
		o.batch = append(o.batch, ports.Event{Kind: ports.EventStart, Now: now})
	}
	return o.guard(ctx, false)
}

// guard steps the machine until it has answered, after beginning it if it is new. It ends the operation if its caller
// leaves by a panic or by runtime.Goexit.
func (o *operation) guard(ctx context.Context, begin bool) error {
	returned := false
	defer func() {
		if !returned {
			o.unwind()
		}
	}()
	if begin {
		o.begin(caller)
	}
	err := o.advance(ctx)
	returned = true
	return err
}

// keep marks an operation that lives until it is cancelled, and returns a generation of its present life.
func (o *operation) keep() uint32 {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.kept = true
	return o.past + 1
}

// hostKept begins an operation that is to be added to its loop, and returns a generation of its life.
func (o *operation) hostKept(ctx context.Context) uint32 {
	o.observe(ctx)
	o.begin(hosted)
	o.since = o.batch[0].Now
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queued, o.kept = true, true
	return o.past + 1
}

// unwind ends an operation whose caller leaves run by a panic or by runtime.Goexit, and
// may never call release: the program can recover, and Close must not wait for ever.
func (o *operation) unwind() {
	o.closed = true
	o.finish()
}

// advance steps the machine until it has answered, and waits for its events. After EventCancel, ctx is of no interest.
func (o *operation) advance(ctx context.Context) error {
	for {
		switch over, err := o.proceed(ctx); {
		case over:
			return err
		case o.cancelled:
			o.waiter.Wait(context.Background())
		default:
			o.waiter.Wait(ctx)
		}
	}
}

// proceed steps the machine with what was posted. It returns false if the caller has to wait for more. When ctx has
// ended, EventCancel comes behind what had been posted before.
func (o *operation) proceed(ctx context.Context) (over bool, err error) {
	for {
		for o.next < len(o.batch) {
			o.step()
			switch {
			case o.broken != nil:
				return true, o.broken
			case o.answered || o.machine.Done():
				return true, nil
			}
		}
		if o.driver.aborted.Load() {
			o.closed = true
			return true, o.driver.refusal()
		}
		switch posted := o.take(); {
		case !o.cancelled && ctx.Err() != nil:
			o.cancelled = true
			o.batch = append(o.batch, ports.Event{Kind: ports.EventCancel, Now: o.driver.cfg.Timers.Now()})
		case !posted && !o.driver.aborted.Load(): // set before the waiting callers are woken
			return false, nil
		}
	}
}

// begin opens the mailbox and puts EventStart in front of everything. A kept operation is cancelled at once if Drain
// has ended the others before.
func (o *operation) begin(by runner) {
	if !o.unseeded {
		o.env.Rand = sm.NewRand(o.driver.Draw())
	}
	o.batch = slices.Grow(o.batch[:0], 1)[:1] // events are cleared after their step
	o.batch[0].Kind, o.batch[0].Now = ports.EventStart, o.driver.cfg.Timers.Now()
	o.next = 0
	o.mu.Lock()
	o.runner, o.past = by, o.env.Gen()
	kept := o.kept
	o.mu.Unlock()
	if kept && o.driver.draining.Load() {
		o.batch = append(o.batch, ports.Event{Kind: ports.EventCancel, Now: o.batch[0].Now})
	}
}

// take moves what was posted into the batch, which must be stepped to its end. It
// returns false when there is nothing: from then on a post wakes the caller.
func (o *operation) take() bool {
	o.mu.Lock()
	o.batch, o.events = o.events, o.batch[:0] // also if nothing came: the next event goes to memory that is in the cache
	o.waiting = len(o.batch) == 0 && o.runner == caller
	o.waitsUntil = o.due
	o.mu.Unlock()
	o.next = 0
	return len(o.batch) > 0
}

// release gives the operation up for its caller.
func (o *operation) release() {
	switch {
	case !o.entered && o.closed: // unwound
	case !o.entered:
		o.owner.recycle()
	case o.broken == nil && !o.closed && !o.machine.Done():
		o.handOver()
	default:
		o.finish()
	}
}

// handOver makes a loop the runner, with whatever was posted meanwhile.
func (o *operation) handOver() {
	o.part()
	o.driver.progress()
	o.loop, o.since = o.driver.loopFor(o.id), o.now
	if last := len(o.batch) - 1; o.next <= last && o.batch[last].Kind == ports.EventCancel {
		o.batch[last] = ports.Event{}
		o.batch = o.batch[:last] // the caller has its answer: nothing is left to cancel
	}
	o.mu.Lock()
	dropped := o.driver.aborted.Load() // set before Close looks for hosted operations
	if !dropped {
		o.runner, o.waiting = hosted, false
		o.queued = o.next < len(o.batch) || len(o.events) > 0
	}
	queued := o.queued
	o.mu.Unlock()
	switch {
	case dropped:
		o.closed = true
		o.finish()
	case queued:
		o.loop.add(o)
	}
}

// turn is a loop's visit: it steps what was posted before it came.
func (o *operation) turn() {
	if o.next == len(o.batch) {
		o.take()
	}
	for o.next < len(o.batch) {
		o.step()
		switch {
		case o.broken != nil && o.owner == nil:
			o.driver.fail(o.broken)
			return
		case o.broken != nil || o.machine.Done():
			o.finish()
			return
		}
	}
	o.mu.Lock()
	o.queued = len(o.events) > 0
	queued := o.queued
	o.mu.Unlock()
	if queued {
		o.loop.add(o)
	}
}

// finish closes the mailbox and gives the operation back. One whose machine did not
// end by itself is never used again.
func (o *operation) finish() {
	o.mu.Lock()
	onLoop := o.runner == hosted
	o.runner, o.waiting, o.queued, o.kept = unused, false, false, false
	left := o.events
	o.mu.Unlock()
	drop(o.batch[o.next:])
	drop(left)
	o.batch, o.events, o.next = o.batch[:0], left[:0], 0
	if o.awaited {
		o.depart()
	}
	// The functions that late failures are reported to may end the goroutine.
	defer o.retire()
	o.reportLateFailure()
	if o.watched {
		o.conclude(onLoop)
	}
}

// retire counts the operation out. Close waits for that.
func (o *operation) retire() {
	reusable := o.broken == nil && !o.closed
	if o.watched {
		o.forget()
	}
	o.entered, o.answered, o.cancelled = false, false, false
	o.seen, o.due = nil, 0
	o.env.SetViews(&sm.Views{})
	if reusable {
		o.owner.recycle()
	} else {
		o.driver.registry.remove(o)
	}
	o.driver.leave()
}

// reportLateFailure passes on the failure that the machine met after its answer. That of a broken machine is skipped:
// its panic has been reported.
func (o *operation) reportLateFailure() {
	if tell := o.driver.cfg.Trouble; tell != nil {
		if trouble := o.trouble(); trouble != nil {
			tell(trouble)
		}
	}
}

// trouble returns the failure that the machine met after its answer, nil if there was none.
func (o *operation) trouble() *sm.Failure {
	if m, ok := o.machine.(interface{ Trouble() *sm.Failure }); ok && o.broken == nil {
		return m.Trouble()
	}
	return nil
}

// silence closes the mailbox of a table.
func (o *operation) silence() {
	if o.watched {
		o.conclude(false)
		o.forget()
	}
	o.mu.Lock()
	o.runner = unused
	left := o.events
	o.events = nil
	o.mu.Unlock()
	drop(o.batch[o.next:])
	drop(left)
}

// drop releases what events of a finished operation lend.
func drop(events []ports.Event) {
	for i := range events {
		if lease := events[i].Lease; lease != nil {
			lease.Release()
		}
	}
	clear(events)
}
