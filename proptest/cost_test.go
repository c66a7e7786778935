package proptest

import (
	"context"
	"fmt"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// costChecker is a hook on every client. It compares the cost that a call reports with the number of requests sent for
// the call and for its nested calls.
type costChecker struct{ violations []string }

// activeCall counts the requests of a call that has not returned.
type activeCall struct {
	outer    *activeCall
	requests int
}

type activeCallKey struct{}

func activeCallOf(ctx context.Context) *activeCall {
	w, _ := ctx.Value(activeCallKey{}).(*activeCall)
	return w
}

// OnCallStart implements [app.CallHook].
func (*costChecker) OnCallStart(ctx context.Context, _ app.CallStart) context.Context {
	return context.WithValue(ctx, activeCallKey{}, &activeCall{outer: activeCallOf(ctx)})
}

// OnCallEnd implements [app.CallHook].
func (c *costChecker) OnCallEnd(ctx context.Context, e app.CallEnd) {
	if sent := activeCallOf(ctx).requests; e.Cost.Requests != sent {
		c.violations = append(c.violations, fmt.Sprintf("%s has cost %d requests, not %d", e.Op, sent, e.Cost.Requests))
	}
}

// OnRequestStart implements [app.RequestHook].
func (*costChecker) OnRequestStart(ctx context.Context, r ports.RequestStart) context.Context {
	if r.Cleanup {
		return nil // not counted: an outer call may still be running its next transaction
	}
	for w := activeCallOf(ctx); w != nil; w = w.outer {
		w.requests++
	}
	return nil
}

// OnRequestEnd implements [app.RequestHook].
func (*costChecker) OnRequestEnd(context.Context, ports.RequestEnd) {}
