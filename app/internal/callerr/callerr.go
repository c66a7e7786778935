// Package callerr builds the errors that the subpackages of app share with the client: for an invalid argument, and for
// a context that is done.
package callerr

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/internal/errscope"
)

// Misuse returns the error for an invalid argument.
func Misuse(op, argument, text string) error {
	return &app.Error{Code: app.ErrMisuse, Op: op, Outcome: app.NotApplied, Argument: argument, Text: text}
}

// WithFailure returns a context for the goroutines of one call. The first call of fail cancels it, and [ContextError]
// then returns that error. The caller must call fail, with nil if nothing has failed.
func WithFailure(parent context.Context) (_ context.Context, fail func(error)) {
	ctx, cancel := context.WithCancelCause(parent)
	return ctx, func(err error) {
		if err != nil {
			err = &ownFailure{err}
		}
		cancel(err)
	}
}

// ownFailure is the cause of a context from [WithFailure]. Any other cause comes from the program, even if it is an
// error of the client.
type ownFailure struct{ error }

// ContextError returns nil until ctx is done. Then it returns the error that was given to the function of
// [WithFailure], or else the error that the client returns for such a context. That error never matches io.EOF
// or fs.ErrNotExist, so a reader or a file system can return it.
func ContextError(ctx context.Context, op string) error {
	if ctx.Err() == nil {
		return nil
	}
	if own, ok := context.Cause(ctx).(*ownFailure); ok {
		return own.error
	}
	e := &app.Error{Code: app.ErrCancelled, Op: op, Outcome: app.NotApplied, Err: errscope.CauseForFiles(ctx)}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		e.Code, e.Err = app.ErrUnavailable, errors.Join(ctx.Err(), e.Err)
	}
	return e
}
