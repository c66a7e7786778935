package rangeread

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx/app"
)

// Misuse returns the error for an invalid argument.
func Misuse(op, argument, text string) error {
	return &app.Error{Code: app.ErrMisuse, Op: op, Outcome: app.NotApplied, Argument: argument, Text: text}
}

// ContextError returns nil until ctx is done. Then it returns the cause if that is an error of the client, and
// otherwise the error that the client returns for such a context.
func ContextError(ctx context.Context, op string) error {
	cause := context.Cause(ctx)
	switch {
	case cause == nil || errors.As(cause, new(*app.Error)):
		return cause
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return &app.Error{Code: app.ErrUnavailable, Op: op, Outcome: app.NotApplied, Err: errors.Join(ctx.Err(), cause)}
	}
	return &app.Error{Code: app.ErrCancelled, Op: op, Outcome: app.NotApplied, Err: cause}
}
