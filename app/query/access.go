package query

import (
	"context"
	"iter"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/internal/drive"
)

// poolID identifies a client's pool of the state machines T for one kind of keys.
type poolID[T any] struct{ mode key.Mode }

// poolOf returns the client's pool of the state machines T for one kind of keys.
func poolOf[T any, P interface {
	*T
	sm.Machine
}](a app.Access, mode key.Mode) *drive.Pool[T] {
	create := func() any { return drive.NewPool[T, P](a.Driver(), a.Codec(mode)) }
	return a.Shared(poolID[T]{mode}, create).(*drive.Pool[T])
}

// observeSeq returns a sequence whose items run yields. Hooks see each loop over the sequence as one call.
func observeSeq[T any](
	ctx context.Context, a app.Access, op string, run func(context.Context, func(T, error) bool),
) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		a.ObserveSeq(ctx, op, func(ctx context.Context, yield func(any, error) bool) {
			run(ctx, func(item T, err error) bool { return yield(item, err) })
		})(func(item any, err error) bool { return yield(item.(T), err) })
	}
}
