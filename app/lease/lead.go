package lease

import (
	"bytes"
	"context"
	"errors"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/app/internal/callerr"
)

// Lead acquires the lease on key as [Acquire] does, calls fn, and releases the lease. fn's context ends with ctx or the
// lease, and fn should then return.
//
// If the lease was lost before fn returned, and ctx is not done, Lead discards fn's result and acquires the lease
// again. fn may therefore run several times, but never concurrently. Otherwise Lead returns fn's result, or the error
// of Acquire. So fn should retry transient errors itself, and return only an error that is to end the campaign. If fn
// closes the client, Lead returns [app.ErrClosed]. Losses and failed attempts are reported to the client's logger.
//
// Lead also releases the lease if fn panics or ctx ends. The release takes at most a third of the TTL, and at most
// 15 s. Lead does not report a failed release, because the record then expires by itself.
func Lead(
	ctx context.Context, db *app.Client, key []byte, fn func(context.Context, *Lease) error, opts ...Option,
) error {
	if fn == nil {
		return callerr.Misuse("lead", "function", "must not be nil")
	}
	key = bytes.Clone(key)
	for heldBefore := false; ; heldBefore = true {
		l, err := awaitLease(ctx, db, key, opts, heldBefore)
		if err != nil {
			return err
		}
		err = l.run(ctx, fn)
		if ctx.Err() != nil || !errors.Is(l.cause(), ErrLost) {
			return err
		}
	}
}

// run calls fn with a context that ends with ctx or the lease, and then releases the lease.
func (l *Lease) run(ctx context.Context, fn func(context.Context, *Lease) error) error {
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout(l.ttl))
		defer cancel()
		_ = l.Release(ctx) // after a failure the record expires by itself
	}()
	tenure, c := l.enter(ctx, new(fence)) // its transactions have fences of their own
	defer l.leave(c, app.NotApplied)
	return fn(tenure, l)
}
