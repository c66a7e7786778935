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

// observedCall is an API call that is reported to hooks or to ReportCost. It also serves as the call's context, so that
// operations and nested calls can find it. A nil *observedCall reports nothing.
type observedCall struct {
	context.Context
	client *Client
	op     string
	begin  ports.Instant
	// hookCtx is the context that the OnCallStart hooks returned.
	hookCtx context.Context
	targets *costTargets
	// meter accumulates the cost of the call's own operations.
	meter drive.Meter
	mu    sync.Mutex
	// nestedCost is the total cost of nested calls. reportedCost is the part of it that they have already added to the
	// same targets. mu guards both.
	nestedCost, reportedCost Cost
}

type callKey struct{}

// Value implements [context.Context].
func (k *observedCall) Value(key any) any {
	switch key.(type) {
	case callKey:
		return k
	case drive.MeterKey:
		return &k.meter
	}
	return k.Context.Value(key)
}

// withValues combines a call's context with the values of the context that hooks returned. The hooks' context need not
// derive from the call's, so the call, its meter and its cancellation cause are looked up in the call's context.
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

// isCauseKey reports whether key is the private key that [context.Cause] looks up. No other key has a value in an empty
// cancellable context.
func isCauseKey(key any) bool {
	empty, cancel := context.WithCancel(context.Background())
	defer cancel()
	return empty.Value(key) != nil
}

// errUnwound is the result that hooks see for a call that ended with a panic or runtime.Goexit.
var errUnwound = errors.New("left by a panic or by runtime.Goexit")

// observe starts reporting a call to the hooks and to the cost targets. It returns nil if there are neither. Otherwise
// it replaces *ctx, and presets *result to errUnwound, which a normal return overwrites. The caller must defer
// [observedCall.end].
func (c *Client) observe(ctx *context.Context, result *error, op string, keys int, to *costTargets) *observedCall {
	if c.hooks == nil && to == nil || *ctx == nil {
		return nil
	}
	*result = errUnwound
	return c.startCall(ctx, op, keys, to)
}

func (c *Client) startCall(ctx *context.Context, op string, keys int, to *costTargets) *observedCall {
	c.driver.UseMeters()
	k := &observedCall{Context: *ctx, client: c, op: op, begin: c.driver.Now(), targets: to}
	k.hookCtx = k
	if c.hooks != nil {
		k.hookCtx = c.hooks.callStart(k, CallStart{Op: op, Keys: keys})
	}
	if *ctx = k; k.hookCtx != k {
		*ctx = withValues{k, k.hookCtx}
	}
	return k
}

// end reports the call's error and cost to the cost targets, the enclosing call and the hooks.
func (k *observedCall) end(err *error) {
	if k == nil {
		return
	}
	total := k.cost()
	if k.targets != nil {
		k.mu.Lock()
		own := total.minus(&k.reportedCost)
		k.mu.Unlock()
		for _, to := range k.targets.list {
			to.Add(own)
		}
	}
	if outer := callOf(k.Context); outer != nil {
		outer.mu.Lock()
		outer.nestedCost.Add(total)
		if k.targets != nil && outer.targets != nil && slices.Equal(k.targets.list, outer.targets.list) {
			outer.reportedCost.Add(total)
		}
		outer.mu.Unlock()
	}
	if h := k.client.hooks; h != nil {
		h.callEnd(k.hookCtx, CallEnd{Op: k.op, Err: *err, Cost: total})
	}
}

// cost returns the call's cost so far, including nested calls.
func (k *observedCall) cost() Cost {
	if k == nil {
		return Cost{}
	}
	c := costOf(k.meter.Read())
	k.mu.Lock()
	c.Add(k.nestedCost)
	k.mu.Unlock()
	c.Elapsed = k.client.driver.Now().Sub(k.begin)
	return c
}

// callOf returns the observed call that ctx belongs to, or nil.
func callOf(ctx context.Context) *observedCall {
	if ctx == nil {
		return nil
	}
	k, _ := ctx.Value(callKey{}).(*observedCall)
	return k
}

// recordWait adds a wait that began at since to the call's cost, and reports it to the hooks. It is for waits outside
// an operation; the driver reports the backoffs of operations.
func (c *Client) recordWait(ctx context.Context, reason string, since ports.Instant) {
	k := callOf(ctx)
	if k == nil && c.hooks == nil {
		return
	}
	elapsed := c.driver.Now().Sub(since)
	if k != nil {
		k.meter.Add(drive.Pause(reason, elapsed))
	}
	if c.hooks != nil && elapsed > 0 {
		c.hooks.OnPause(ctx, ports.Pause{Reason: reason, Elapsed: elapsed})
	}
}

// sleep backs off before a retry, and records the wait.
func (c *Client) sleep(ctx context.Context, reason string, pause time.Duration) error {
	since := c.driver.Now()
	defer c.recordWait(ctx, reason, since)
	return c.driver.Sleep(ctx, pause)
}

// yieldPair is the yield function of a range loop over pairs.
type yieldPair = func(KV, error) bool

// observeSeq returns an iterator whose items run yields. Each loop over it is observed as one call.
func observeSeq[T any](
	c *Client, ctx context.Context, op string, to *costTargets, run func(context.Context, func(T, error) bool),
) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		ctx := ctx // a copy, since each loop is a separate call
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
