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

// Hook is a value that implements at least one of [CallHook], [CommitHook], [RequestHook], [LockHook], [PauseHook] and
// [BackgroundHook], and receives what a client does: see [WithHooks].
type Hook any

// CallHook receives every call that sends requests. A call inside the function of [Client.Update] or [Client.View] is
// one of its own, as is a whole loop over a scan.
type CallHook interface {
	// OnCallStart returns the context with which the call goes on, nil for an unchanged one.
	OnCallStart(ctx context.Context, c CallStart) context.Context
	OnCallEnd(ctx context.Context, c CallEnd)
}

// CommitHook receives the result of every commit that has something to write, those of [Client.Update] included.
type CommitHook interface {
	OnCommitEnd(ctx context.Context, c CommitEnd)
}

// CallStart is a call that begins.
type CallStart struct {
	// Op is the name of the call, as in [Error].Op.
	Op string
	// Keys is the number of keys that it was given.
	Keys int
}

// CallEnd is a call that returns.
type CallEnd struct {
	Op string
	// Err is what it returns, or a copy if that is an [*Error]. [ErrNotFound] is among the errors.
	Err error
	// Cost includes that of the calls inside it that were made with its context.
	Cost Cost
}

// CommitEnd is a commit that was answered. It goes on in the background to commit further keys.
type CommitEnd struct {
	Outcome Outcome
	// Commit is zero unless the outcome is [Committed].
	Commit Commit
	// Keys and Bytes are what the transaction has written.
	Keys, Bytes int
	// Err is nil if the outcome is [Committed].
	Err error
	// Cost is that of the call until now.
	Cost Cost
}

// Events for hooks that do not depend on a call of the API alone.
type (
	// RequestHook receives every request to a store.
	RequestHook = ports.RequestHook
	// RequestStart is a request that is about to be sent.
	RequestStart = ports.RequestStart
	// RequestEnd is a request that was answered or given up.
	RequestEnd = ports.RequestEnd
	// Expense is what an answered request has cost.
	Expense = ports.Expense
	// LockHook receives the locks of other transactions that calls meet.
	LockHook = ports.LockHook
	// LockMet is a lock that was in the way of a call.
	LockMet = ports.LockMet
	// PauseHook receives the pauses before calls try again.
	PauseHook = ports.PauseHook
	// Pause is a pause that has ended.
	Pause = ports.Pause
	// BackgroundHook receives work for which no call waits.
	BackgroundHook = ports.BackgroundHook
	// Background is a piece of work that has ended.
	Background = ports.Background
)

// WithHooks lets hooks watch the client, in their order, and in the reverse order at the end of a call or a request.
// They are called on the goroutines of calls and on the client's own, from many at once. They must not block, and must
// not call back into the client. A panic in a hook is reported in the client's log and does no other harm. The default
// is none. A value that implements no hook, or has only one of the two methods of a hook, is [ErrMisuse].
//
// The context is that of the call, which may have ended.
func WithHooks(list ...Hook) ClientOption { return hooksOption(list) }

type hooksOption []Hook

func (o hooksOption) applyClient(s *clientSettings) { s.hooks = append(s.hooks, o...) }

// hooks calls the hooks of a client.
type hooks struct {
	logger     *slog.Logger
	calls      []hooked[CallHook]
	commits    []hooked[CommitHook]
	requests   []hooked[ports.RequestHook]
	locks      []hooked[ports.LockHook]
	pauses     []hooked[ports.PauseHook]
	background []hooked[ports.BackgroundHook]
}

// hooked is a hook with its panics.
type hooked[H any] struct {
	hook   H
	panics *panics
}

// hooksOf sorts hooks by what they implement. It returns nil if there are none, and what is wrong with one of them.
func hooksOf(list []Hook, logger *slog.Logger) (h *hooks, wrong string) {
	h = &hooks{logger: logger}
	for _, v := range list {
		if v == nil {
			continue
		}
		if method := lacking(v); method != "" {
			return nil, fmt.Sprintf("%T lacks %s", v, method)
		}
		p, known := new(panics), false
		known = addHook(&h.calls, v, p) || known
		known = addHook(&h.commits, v, p) || known
		known = addHook(&h.requests, v, p) || known
		known = addHook(&h.locks, v, p) || known
		known = addHook(&h.pauses, v, p) || known
		known = addHook(&h.background, v, p) || known
		if !known {
			return nil, fmt.Sprintf("%T implements no hook", v)
		}
	}
	if len(h.calls)+len(h.commits)+len(h.requests)+len(h.locks)+len(h.pauses)+len(h.background) == 0 {
		return nil, ""
	}
	return h, ""
}

// lacking returns the other method of a hook of which a value has only one, "" if there is no such hook.
func lacking(v Hook) string {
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

func addHook[H any](to *[]hooked[H], v Hook, p *panics) bool {
	hook, ok := v.(H)
	if ok {
		*to = append(*to, hooked[H]{hook, p})
	}
	return ok
}

// run calls a method of a hook, and reports its panic.
func (h *hooked[H]) run(logger *slog.Logger, call func(H)) {
	defer func() {
		if what := recover(); what != nil {
			h.panics.report(logger, fmt.Sprintf("%T", h.hook), what)
		}
	}()
	call(h.hook)
}

// each calls a method of all hooks of a kind.
func each[H any](h *hooks, list []hooked[H], call func(H)) {
	for i := range list {
		list[i].run(h.logger, call)
	}
}

// contexts is the context that several hooks have made of one, with that of each of them.
type contexts struct {
	context.Context
	own []context.Context
}

// startEach calls a method that may replace the context, the hooks in their order.
func startEach[H any](
	h *hooks, list []hooked[H], ctx context.Context, call func(H, context.Context) context.Context,
) context.Context {
	var own []context.Context
	for i := range list {
		list[i].run(h.logger, func(hook H) {
			if next := call(hook, ctx); next != nil {
				ctx = next
			}
		})
		if len(list) > 1 {
			own = append(own, ctx)
		}
	}
	if own != nil {
		return &contexts{ctx, own}
	}
	return ctx
}

// finishEach calls a method of all hooks, the last one first, each with the context that it has returned.
func finishEach[H any](h *hooks, list []hooked[H], ctx context.Context, call func(H, context.Context)) {
	all, _ := ctx.(*contexts)
	for i := len(list) - 1; i >= 0; i-- {
		own := ctx
		if all != nil && len(all.own) == len(list) {
			own = all.own[i]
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
	c.Err = detached(c.Err)
	finishEach(h, h.calls, ctx, func(k CallHook, ctx context.Context) { k.OnCallEnd(ctx, c) })
}

// detached returns a copy of an error of the client. A hook may read it later, on any goroutine, while an enclosing
// call such as [Client.Update] still adds to the original.
func detached(err error) error {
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
	each(h, h.locks, func(k ports.LockHook) { k.OnLockMet(ctx, l) })
}

// OnPause implements [ports.PauseHook].
func (h *hooks) OnPause(ctx context.Context, p ports.Pause) {
	each(h, h.pauses, func(k ports.PauseHook) { k.OnPause(ctx, p) })
}

// OnBackground implements [ports.BackgroundHook].
func (h *hooks) OnBackground(ctx context.Context, b ports.Background) {
	each(h, h.background, func(k ports.BackgroundHook) { k.OnBackground(ctx, b) })
}

// OnHosted implements [drive.Hooks].
func (h *hooks) OnHosted(ctx context.Context, job string, elapsed time.Duration, trouble *sm.Failure) {
	b := ports.Background{Job: job, Elapsed: elapsed}
	if trouble != nil {
		b.Err = failed(context.WithoutCancel(ctx), job, NotApplied, nil, trouble)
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

// ended reports a commit.
func (c *Client) ended(ctx context.Context, e CommitEnd) {
	if c.hooks != nil {
		e.Cost, e.Err = callOf(ctx).cost(), detached(e.Err)
		each(c.hooks, c.hooks.commits, func(k CommitHook) { k.OnCommitEnd(ctx, e) })
	}
}

// worked reports work for which no call waits.
func (c *Client) worked(ctx context.Context, b ports.Background) {
	if c.hooks != nil {
		c.hooks.OnBackground(ctx, b)
	}
}
