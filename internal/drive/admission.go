package drive

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Admitter is implemented by [Hooks] that can refuse, delay or tag requests.
type Admitter interface {
	// Admits reports whether requests are to be offered at all.
	Admits() bool
	// Admit decides on a request. It runs on its own goroutine, may block until ctx is done, and must not panic.
	Admit(ctx context.Context, r ports.RequestStart, key []byte) sm.Admission
}

// admission is a running call of an [Admitter]. It has its own goroutine, because the operation must go on meanwhile:
// it sends heartbeats, handles the responses to its other requests, and returns when its caller cancels.
type admission struct {
	op  *operation
	tok ports.Tok
	// cancel ends the admitter's context.
	cancel context.CancelFunc
	// answered is set once the event for the operation was posted.
	answered atomic.Bool
}

// errNoAnswer refuses a request whose admitter has called runtime.Goexit.
var errNoAnswer = errors.New("the hook did not return")

// startAdmission performs an effect that has an [sm.Offer].
func (o *operation) startAdmission(e *sm.Effect, offer *sm.Offer) {
	d, admitter := o.driver, o.hooks.(Admitter)
	r := o.requestStart(offer.Verb, offer.To, offer.Region)
	if m, ok := o.machine.(sm.Transactional); ok {
		r.Txn = m.Txn()
	}
	cancellable, cancel := context.WithCancel(context.WithoutCancel(o.ctx))
	ctx := admissionContext{cancellable, o.ctx}
	a := &admission{op: o, tok: e.Tok, cancel: cancel}
	o.inFlight = append(o.inFlight, activity{
		gen: e.Tok.Gen, kind: backoffActivity, startedAt: o.now, reason: e.Pause, admission: a,
	})
	stopTimer := a.expireAt(e.At)
	d.admissions.add(a)
	d.Spawn(func() {
		answer := sm.Admission{Err: errNoAnswer}
		defer func() {
			d.admit()
			stopTimer()
			a.finish(answer.Event(a.tok))
			if d.admissions.remove(a); d.closing.Load() {
				d.closeWaiter.Wake()
			}
		}()
		answer = admitter.Admit(ctx, r, offer.Key)
	})
}

// expireAt makes the admission time out at the deadline. The port's timers cannot be stopped, so in real time one for
// each request would pile up until the deadlines.
func (a *admission) expireAt(deadline ports.Instant) (stop func() bool) {
	switch d := a.op.driver; {
	case deadline == ports.Never:
	case d.cfg.Host.Direct:
		d.cfg.Timers.Arm(deadline, a.tok, a)
	default:
		return time.AfterFunc(deadline.Sub(d.Now()), func() { a.Post(ports.Event{}) }).Stop
	}
	return func() bool { return false }
}

// Post implements [ports.Sink] for the timer of the deadline.
func (a *admission) Post(ports.Event) {
	a.finish(ports.Event{Kind: ports.EventTell, Tok: a.tok, Cause: ports.Cause{Kind: ports.CauseTimeout}})
}

// finish posts ev unless the admission is already answered, and ends the admitter's context.
func (a *admission) finish(ev ports.Event) {
	if a.answered.CompareAndSwap(false, true) {
		a.op.Post(ev)
	}
	a.cancel()
}

// cancelAdmissions ends the contexts of the operation's admitters. Their answers are still posted.
func (o *observation) cancelAdmissions() {
	for i := range o.inFlight {
		if a := o.inFlight[i].admission; a != nil {
			a.cancel()
		}
	}
}

// admissionContext is the context of an admitter. It has the values and the deadline of the call's context, but only
// the driver cancels it. A context that derives from the call's could need a goroutine that a simulated host does not
// control.
type admissionContext struct {
	context.Context
	call context.Context
}

// Deadline implements [context.Context].
func (c admissionContext) Deadline() (time.Time, bool) { return c.call.Deadline() }

// admissionSet holds the admissions whose admitter has not returned. It is safe for concurrent use.
type admissionSet struct {
	mu      sync.Mutex
	running map[*admission]bool
}

func (s *admissionSet) add(a *admission) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running == nil {
		s.running = map[*admission]bool{}
	}
	s.running[a] = true
}

func (s *admissionSet) remove(a *admission) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.running, a)
}

func (s *admissionSet) all() []*admission {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.running))
}

func (s *admissionSet) empty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.running) == 0
}

// stopAdmissions ends the contexts of all admitters, and waits for the admitters within the limits of [Driver.Close].
func (d *Driver) stopAdmissions(ctx context.Context) error {
	running := d.admissions.all()
	if len(running) == 0 {
		return nil
	}
	for _, a := range running {
		a.cancel()
	}
	d.admit()
	limit := ports.Never
	if _, hasDeadline := ctx.Deadline(); !hasDeadline && d.cfg.StallTimeout > 0 {
		limit = d.Now().Add(d.cfg.StallTimeout)
		d.cfg.Timers.Arm(limit, ports.Tok{}, wakeSink{d.closeWaiter})
	}
	for !d.admissions.empty() && d.CanWait() {
		if err := ctx.Err(); err != nil {
			return err
		}
		if d.Now() >= limit {
			return &StalledError{Timeout: d.cfg.StallTimeout}
		}
		d.closeWaiter.Wait(ctx)
	}
	return nil
}
