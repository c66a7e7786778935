package proptest

import (
	"context"
	"fmt"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// costs compares what calls say that they have cost with the requests that were sent for them and for the calls inside
// them. It is a hook of every client.
type costs struct{ wrong []string }

// watched is a call that has not returned.
type watched struct {
	outer    *watched
	requests int
}

type watchedKey struct{}

func watchedOf(ctx context.Context) *watched {
	w, _ := ctx.Value(watchedKey{}).(*watched)
	return w
}

// OnCallStart implements [app.CallHook].
func (*costs) OnCallStart(ctx context.Context, _ app.CallStart) context.Context {
	return context.WithValue(ctx, watchedKey{}, &watched{outer: watchedOf(ctx)})
}

// OnCallEnd implements [app.CallHook].
func (c *costs) OnCallEnd(ctx context.Context, e app.CallEnd) {
	if sent := watchedOf(ctx).requests; e.Cost.Requests != sent {
		c.wrong = append(c.wrong, fmt.Sprintf("%s has cost %d requests, not %d", e.Op, sent, e.Cost.Requests))
	}
}

// OnRequestStart implements [app.RequestHook].
func (*costs) OnRequestStart(ctx context.Context, r ports.RequestStart) context.Context {
	if r.Cleanup {
		return nil // an outer call may still run, as one that begins its next transaction
	}
	for w := watchedOf(ctx); w != nil; w = w.outer {
		w.requests++
	}
	return nil
}

// OnRequestEnd implements [app.RequestHook].
func (*costs) OnRequestEnd(context.Context, ports.RequestEnd) {}
