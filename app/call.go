package app

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/tikvx/tikvx/app/drive"
	"github.com/tikvx/tikvx/ports"
)

// call is a call of the API that hooks watch, or whose cost is reported. It is the context with which the call goes on,
// by which operations and calls inside it find it. A nil call reports nothing.
type call struct {
	context.Context
	client *Client
	op     string
	begin  ports.Instant
	// ctx is what hooks have made of the context.
	ctx context.Context
	to  *costs
	// spent is what the operations of the call cost, inner what the calls inside it do. reported is the part of inner
	// that they have reported to the same addresses.
	spent           drive.Meter
	mu              sync.Mutex
	inner, reported Cost
}

type callKey struct{}

// Value implements [context.Context].
func (k *call) Value(key any) any {
	switch key.(type) {
	case callKey:
		return k
	case drive.MeterKey:
		return &k.spent
	}
	return k.Context.Value(key)
}

// withValues is the context of a call with the values of the one that hooks have returned. That need not derive from
// it, so the call, its meter and the cause of its cancellation are not looked up there.
type withValues struct {
	context.Context
	values context.Context
}

// Value implements [context.Context].
func (c withValues) Value(key any) any {
	switch key.(type) {
	case callKey, drive.MeterKey:
		return c.Context.Value(key)
	case *int:
		if isCauseKey(key) {
			return c.Context.Value(key)
		}
	}
	return c.values.Value(key)
}

// isCauseKey reports whether [context.Cause] looks for a key: it is the only one that a context without values has.
func isCauseKey(key any) bool {
	empty, cancel := context.WithCancel(context.Background())
	defer cancel()
	return empty.Value(key) != nil
}

// errUnwound is what a call has returned that was left by a panic or by runtime.Goexit.
var errUnwound = errors.New("left by a panic or by runtime.Goexit")

// observe begins a call with a number of keys, whose cost is reported to some addresses. If the call is watched, it
// replaces the context, and sets the result that the call has unless it returns. Its caller defers [call.end].
func (c *Client) observe(ctx *context.Context, result *error, op string, keys int, to *costs) *call {
	if c.hooks == nil && to == nil || *ctx == nil {
		return nil
	}
	*result = errUnwound
	return c.observed(ctx, op, keys, to)
}

func (c *Client) observed(ctx *context.Context, op string, keys int, to *costs) *call {
	c.driver.UseMeters()
	k := &call{Context: *ctx, client: c, op: op, begin: c.driver.Now(), to: to}
	k.ctx = k
	if c.hooks != nil {
		k.ctx = c.hooks.callStart(k, CallStart{Op: op, Keys: keys})
	}
	if *ctx = k; k.ctx != k {
		*ctx = withValues{k, k.ctx}
	}
	return k
}

// end reports what a call has returned and cost.
func (k *call) end(err *error) {
	if k == nil {
		return
	}
	total := k.cost()
	if k.to != nil {
		k.mu.Lock()
		own := total.less(&k.reported)
		k.mu.Unlock()
		for _, to := range k.to.list {
			to.Add(own)
		}
	}
	if outer := callOf(k.Context); outer != nil {
		outer.mu.Lock()
		outer.inner.Add(total)
		if k.to != nil && outer.to != nil && slices.Equal(k.to.list, outer.to.list) {
			outer.reported.Add(total)
		}
		outer.mu.Unlock()
	}
	if h := k.client.hooks; h != nil {
		h.callEnd(k.ctx, CallEnd{Op: k.op, Err: *err, Cost: total})
	}
}

// cost is what a call has cost until now, with the calls inside it.
func (k *call) cost() Cost {
	if k == nil {
		return Cost{}
	}
	c := costOf(k.spent.Read())
	k.mu.Lock()
	c.Add(k.inner)
	k.mu.Unlock()
	c.Elapsed = k.client.driver.Now().Sub(k.begin)
	return c
}

// callOf returns the observed call that a context belongs to, nil if there is none.
func callOf(ctx context.Context) *call {
	if ctx == nil {
		return nil
	}
	k, _ := ctx.Value(callKey{}).(*call)
	return k
}

// rested reports a wait of a call that is no pause of an operation, which began at an instant.
func (c *Client) rested(ctx context.Context, reason string, since ports.Instant) {
	k := callOf(ctx)
	if k == nil && c.hooks == nil {
		return
	}
	elapsed := c.driver.Now().Sub(since)
	if k != nil {
		k.spent.Add(drive.Pause(reason, elapsed))
	}
	if c.hooks != nil && elapsed > 0 {
		c.hooks.OnPause(ctx, ports.Pause{Reason: reason, Elapsed: elapsed})
	}
}

// sleep pauses a call before it tries something again.
func (c *Client) sleep(ctx context.Context, reason string, pause time.Duration) error {
	since := c.driver.Now()
	defer c.rested(ctx, reason, since)
	return c.driver.Sleep(ctx, pause)
}

// pairLoop is the body of a loop over pairs.
type pairLoop = func(KV, error) bool

// loop returns a sequence that is observed as one call. run yields its items.
func loop[T any](
	c *Client, ctx context.Context, op string, to *costs, run func(context.Context, func(T, error) bool),
) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		ctx := ctx // each loop is a call of its own
		var err error
		k := c.observe(&ctx, &err, op, 0, to)
		if k == nil {
			run(ctx, yield)
			return
		}
		defer k.end(&err)
		var failure error
		run(ctx, func(item T, e error) bool {
			failure = e
			return yield(item, e)
		})
		err = failure
	}
}
