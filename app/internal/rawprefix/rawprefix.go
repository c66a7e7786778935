// Package rawprefix lets a watch notify a backup that writes of keys that begin with "r" have stalled it. A backup uses
// its caller's client, to which it cannot add a hook.
package rawprefix

import "context"

type stallsKey struct{}

// WithStalls returns a context whose watches signal such stalls on the returned channel, repeatedly while they last.
// The channel holds one signal.
func WithStalls(ctx context.Context) (context.Context, <-chan struct{}) {
	stalls := make(chan struct{}, 1)
	return context.WithValue(ctx, stallsKey{}, stalls), stalls
}

// NotifyStall signals a stall, if ctx comes from [WithStalls]. It never blocks.
func NotifyStall(ctx context.Context) {
	stalls, _ := ctx.Value(stallsKey{}).(chan struct{})
	select {
	case stalls <- struct{}{}:
	default:
	}
}
