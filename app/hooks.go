package app

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/ports"
)

// Hook follows individual calls with their contexts, as tracing needs (an observer, see [WithObserver], gets
// client-wide events without a context). It must implement at least one of [CallHook], [CommitHook], [RequestHook],
// [LockHook], [PauseHook], [BackgroundHook], [WatchHook] and [AdmitHook]. See [WithHooks] and [Hooks].
type Hook any

// CallHook is notified of every call that sends requests. A call inside the function of [Client.Update] or
// [Client.View] is reported separately. A whole loop over a scan counts as one call.
type CallHook interface {
	// OnCallStart returns the context for the rest of the call, or nil to keep ctx. A hook can add values to the context;
	// its deadline and cancellation are ignored.
	OnCallStart(ctx context.Context, c CallStart) context.Context
	OnCallEnd(ctx context.Context, c CallEnd)
}

// CommitHook receives the result of every commit that has writes, including the commits of [Client.Update].
type CommitHook interface {
	OnCommitEnd(ctx context.Context, c CommitEnd)
}

// CallStart describes a call that is starting.
type CallStart struct {
	// Op is the name of the call, as in [Error].Op.
	Op string
	// Keys is the number of keys passed to the call.
	Keys int
	// Keyspace is the name of the client's keyspace, or "" if the client has none.
	Keyspace string
}

// CallEnd describes a call that is returning.
type CallEnd struct {
	Op string
	// Err is the call's error, including [ErrNotFound]. An [*Error] is passed as a copy.
	Err error
	// Cost includes nested calls that used the call's context.
	Cost Cost
}

// CommitEnd describes a commit whose result is being returned. Its secondaries may still be committed in the
// background.
type CommitEnd struct {
	Outcome Outcome
	// Commit is zero unless the outcome is [Committed].
	Commit Commit
	// Keys and Bytes are the number and size of the transaction's writes.
	Keys, Bytes int
	// Err is nil if the outcome is [Committed].
	Err error
	// Cost is the cost of the call so far.
	Cost Cost
}

// Hooks and events below the level of API calls.
type (
	// RequestHook is notified of every request to a store.
	RequestHook = ports.RequestHook
	// RequestStart describes a request that is about to be sent.
	RequestStart = ports.RequestStart
	// RequestEnd describes a request that got a response or was abandoned.
	RequestEnd = ports.RequestEnd
	// Expense is the time and traffic of a single request ([Cost] is the total for whole calls).
	Expense = ports.Expense
	// Work holds the execution details that stores report, such as the versions read and the stages of a write.
	Work = ports.Work
	// LockHook is notified when a call encounters another transaction's lock.
	LockHook = ports.LockHook
	// LockMet describes a lock that blocked a call.
	LockMet = ports.LockMet
	// PauseHook is notified of each backoff before a retry.
	PauseHook = ports.PauseHook
	// Pause describes a finished backoff.
	Pause = ports.Pause
	// BackgroundHook is notified of background work, for which no call waits.
	BackgroundHook = ports.BackgroundHook
	// Background describes a finished piece of background work.
	Background = ports.Background
	// WatchHook follows the progress and the lag of each [Client.Watch].
	WatchHook = ports.WatchHook
	// WatchProgress describes a running watch.
	WatchProgress = ports.WatchProgress
)

// WithHooks adds hooks, which follow individual calls with their contexts ([WithObserver] gets client-wide events
// instead). Hooks are called in the given order, and in reverse order at the end of a call or request. They are called
// concurrently, on callers' goroutines and on the client's own. Except for an [AdmitHook], they must not block or
// call back into the client. A panic in a hook is recovered and logged. By default there are no hooks. A value that
// implements no hook, or only one of a hook's two methods, causes [ErrMisuse].
//
// Hooks receive the call's context, which may already be done.
func WithHooks(list ...Hook) ClientOption { return hooksOption(list) }

type hooksOption []Hook

func (o hooksOption) applyClient(s *clientSettings) { s.hooks = append(s.hooks, o...) }

// hooks holds the hooks of a client or of a call by interface, and dispatches events to them.
type hooks struct {
	logger     *slog.Logger
	calls      []hookEntry[CallHook]
	commits    []hookEntry[CommitHook]
	requests   []hookEntry[ports.RequestHook]
	locks      []hookEntry[ports.LockHook]
	pauses     []hookEntry[ports.PauseHook]
	background []hookEntry[ports.BackgroundHook]
	admits     []hookEntry[AdmitHook]
	watches    []hookEntry[ports.WatchHook]
}

// hookEntry is a hook with its panic counter.
type hookEntry[H any] struct {
	hook   H
	panics *panicCounter
}

// hooksOf groups hooks by the interfaces that they implement. It returns nil if there are none. problem describes the
// first invalid hook.
func hooksOf(list []Hook, logger *slog.Logger) (h *hooks, problem string) {
	h = &hooks{logger: logger}
	for _, v := range list {
		if v == nil {
			continue
		}
		if method := missingMethod(v); method != "" {
			return nil, fmt.Sprintf("%T lacks %s", v, method)
		}
		p, known := new(panicCounter), false
		known = addHook(&h.calls, v, p) || known
		known = addHook(&h.commits, v, p) || known
		known = addHook(&h.requests, v, p) || known
		known = addHook(&h.locks, v, p) || known
		known = addHook(&h.pauses, v, p) || known
		known = addHook(&h.background, v, p) || known
		known = addHook(&h.admits, v, p) || known
		known = addHook(&h.watches, v, p) || known
		if !known {
			return nil, fmt.Sprintf("%T implements no hook", v)
		}
	}
	if len(h.calls)+len(h.commits)+len(h.requests)+len(h.locks)+len(h.pauses)+len(h.background)+len(h.admits)+
		len(h.watches) == 0 {
		return nil, ""
	}
	return h, ""
}

// missingMethod returns the signature of the missing method if v implements half of CallHook or RequestHook, or else
// "".
func missingMethod(v Hook) string {
	_, callStart := v.(interface {
		OnCallStart(context.Context, CallStart) context.Context
	})
	_, callEnd := v.(interface {
		OnCallEnd(context.Context, CallEnd)
	})
	_, requestStart := v.(interface {
		OnRequestStart(context.Context, RequestStart) context.Context
	})
	_, requestEnd := v.(interface {
		OnRequestEnd(context.Context, RequestEnd)
	})
	switch {
	case callEnd && !callStart:
		return "OnCallStart(context.Context, CallStart) context.Context of CallHook"
	case callStart && !callEnd:
		return "OnCallEnd(context.Context, CallEnd) of CallHook"
	case requestEnd && !requestStart:
		return "OnRequestStart(context.Context, RequestStart) context.Context of RequestHook"
	case requestStart && !requestEnd:
		return "OnRequestEnd(context.Context, RequestEnd) of RequestHook"
	}
	return ""
}

func addHook[H any](to *[]hookEntry[H], v Hook, p *panicCounter) bool {
	hook, ok := v.(H)
	if ok {
		*to = append(*to, hookEntry[H]{hook, p})
	}
	return ok
}

// run calls a method of the hook, and recovers and logs a panic.
func (h *hookEntry[H]) run(logger *slog.Logger, call func(H)) {
	defer func() {
		if recovered := recover(); recovered != nil {
			h.panics.report(logger, fmt.Sprintf("%T", h.hook), recovered)
		}
	}()
	call(h.hook)
}

// notifyAll calls a method on each hook in list.
func notifyAll[H any](h *hooks, list []hookEntry[H], call func(H)) {
	for i := range list {
		list[i].run(h.logger, call)
	}
}

// hookContexts is the context returned by the last of several hooks. perHook keeps the context that each hook returned.
type hookContexts struct {
	context.Context
	perHook []context.Context
}

// startEach calls a start method on each hook in order. Each hook receives the context that the previous hook returned.
func startEach[H any](
	h *hooks, list []hookEntry[H], ctx context.Context, call func(H, context.Context) context.Context,
) context.Context {
	var perHook []context.Context
	for i := range list {
		list[i].run(h.logger, func(hook H) {
			if next := call(hook, ctx); next != nil {
				ctx = next
			}
		})
		if len(list) > 1 {
			perHook = append(perHook, ctx)
		}
	}
	if perHook != nil {
		return &hookContexts{ctx, perHook}
	}
	return ctx
}

// finishEach calls an end method on each hook in reverse order, with the context that the hook's start method returned.
func finishEach[H any](h *hooks, list []hookEntry[H], ctx context.Context, call func(H, context.Context)) {
	all, _ := ctx.(*hookContexts)
	for i := len(list) - 1; i >= 0; i-- {
		own := ctx
		if all != nil && len(all.perHook) == len(list) {
			own = all.perHook[i]
		}
		list[i].run(h.logger, func(hook H) { call(hook, own) })
	}
}

func (h *hooks) callStart(ctx context.Context, c CallStart) context.Context {
	return startEach(h, h.calls, ctx, func(k CallHook, ctx context.Context) context.Context {
		return k.OnCallStart(ctx, c)
	})
}

func (h *hooks) callEnd(ctx context.Context, c CallEnd) {
	c.Err = cloneError(c.Err)
	finishEach(h, h.calls, ctx, func(k CallHook, ctx context.Context) { k.OnCallEnd(ctx, c) })
}

// cloneError copies an *Error for hooks, and returns other errors unchanged. A hook may read the error later, on any
// goroutine, while an enclosing call such as [Client.Update] still modifies the original.
func cloneError(err error) error {
	if e, ok := err.(*Error); ok && e != nil {
		own := *e
		return &own
	}
	return err
}

// OnRequestStart implements [ports.RequestHook].
func (h *hooks) OnRequestStart(ctx context.Context, r ports.RequestStart) context.Context {
	return startEach(h, h.requests, ctx, func(k ports.RequestHook, ctx context.Context) context.Context {
		return k.OnRequestStart(ctx, r)
	})
}

// OnRequestEnd implements [ports.RequestHook].
func (h *hooks) OnRequestEnd(ctx context.Context, r ports.RequestEnd) {
	finishEach(h, h.requests, ctx, func(k ports.RequestHook, ctx context.Context) { k.OnRequestEnd(ctx, r) })
}

// OnLockMet implements [ports.LockHook].
func (h *hooks) OnLockMet(ctx context.Context, l ports.LockMet) {
	notifyAll(h, h.locks, func(k ports.LockHook) { k.OnLockMet(ctx, l) })
}

// OnPause implements [ports.PauseHook].
func (h *hooks) OnPause(ctx context.Context, p ports.Pause) {
	notifyAll(h, h.pauses, func(k ports.PauseHook) { k.OnPause(ctx, p) })
}

// OnBackground implements [ports.BackgroundHook].
func (h *hooks) OnBackground(ctx context.Context, b ports.Background) {
	notifyAll(h, h.background, func(k ports.BackgroundHook) { k.OnBackground(ctx, b) })
}

// OnHosted implements [drive.Hooks].
func (h *hooks) OnHosted(ctx context.Context, job string, elapsed time.Duration, failure *sm.Failure) {
	b := ports.Background{Job: job, Elapsed: elapsed}
	if failure != nil {
		b.Err = opError(context.WithoutCancel(ctx), job, NotApplied, nil, failure)
	}
	h.OnBackground(ctx, b)
}

// OnBroken implements [drive.Hooks].
func (h *hooks) OnBroken(_ context.Context, err *drive.BrokenError) {
	for _, b := range h.background {
		if r, ok := b.hook.(*recorder); ok {
			b.run(h.logger, func(ports.BackgroundHook) { r.onBroken(err) })
		}
	}
}

// notifyCommit reports a commit's result to the commit hooks.
func (c *Client) notifyCommit(ctx context.Context, e CommitEnd) {
	if h := c.hooksFor(ctx); h != nil {
		e.Cost, e.Err = callOf(ctx).cost(), cloneError(e.Err)
		notifyAll(h, h.commits, func(k CommitHook) { k.OnCommitEnd(ctx, e) })
	}
}

// notifyWork reports finished background work to the hooks.
func (c *Client) notifyWork(ctx context.Context, b ports.Background) {
	if h := c.hooksFor(ctx); h != nil {
		h.OnBackground(ctx, b)
	}
}
