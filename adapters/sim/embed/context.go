package embed

import (
	"context"
	"time"

	"github.com/tikvx/tikvx/adapters/sim"
)

// Context returns a context for the calls of the current task. It is done after d of virtual time, or when cancel is
// called.
func Context(w *sim.World, d time.Duration) (ctx context.Context, cancel context.CancelFunc) {
	c := &virtualContext{task: w.Current(), deadline: clockTime(w.Now().Add(d)), done: make(chan struct{})}
	w.After(w.Now().Add(d), func() { c.finish(context.DeadlineExceeded) })
	return c, func() { c.finish(context.Canceled) }
}

// virtualContext is a context whose deadline is an instant of a world's virtual time.
type virtualContext struct {
	task      *sim.Task
	deadline  time.Time
	done      chan struct{}
	err       error
	callbacks []*afterFunc
}

// afterFunc is a callback that runs when its context is done.
type afterFunc struct {
	f       func()
	stopped bool
}

func (c *virtualContext) finish(err error) {
	if c.err != nil {
		return
	}
	c.err = err
	close(c.done)
	for _, a := range c.callbacks {
		if !a.stopped {
			a.stopped = true
			a.f()
		}
	}
	if c.task != nil {
		c.task.Unpark()
	}
}

// AfterFunc lets package context cancel derived contexts synchronously. Without this method it would start a goroutine
// for each of them.
func (c *virtualContext) AfterFunc(f func()) (stop func() bool) {
	a := &afterFunc{f: f}
	if c.err != nil {
		a.stopped = true
		f()
	} else {
		c.callbacks = append(c.callbacks, a)
	}
	return func() bool {
		stopped := !a.stopped
		a.stopped = true
		return stopped
	}
}

// Deadline implements [context.Context].
func (c *virtualContext) Deadline() (time.Time, bool) { return c.deadline, true }

// Done implements [context.Context].
func (c *virtualContext) Done() <-chan struct{} { return c.done }

// Err implements [context.Context].
func (c *virtualContext) Err() error { return c.err }

// virtualContextKey is the context key under which a derived context finds its virtualContext.
type virtualContextKey struct{}

// Value implements [context.Context].
func (c *virtualContext) Value(key any) any {
	if key == (virtualContextKey{}) {
		return c
	}
	return nil
}

// afterDone calls f when the virtual context from which ctx is derived is done. It does not call f if only the derived
// context is cancelled.
func afterDone(ctx context.Context, f func()) (stop func() bool) {
	if c, ok := ctx.Value(virtualContextKey{}).(*virtualContext); ok {
		return c.AfterFunc(f)
	}
	return func() bool { return false }
}
