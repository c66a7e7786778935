package app

import "context"

// UpdateValue is like [Client.Update] for a function that has a result. It returns the result of the run whose
// transaction has committed, so fn need not assign to variables outside it, where an earlier run could leave a value.
//
// With any error it returns the zero value, also if the outcome is [Unknown]. If the caller needs the result after
// [Client.ResolveOutcome], let fn store it in the transaction.
func (c *Client) UpdateValue[T any](
	ctx context.Context, fn func(context.Context, *Txn) (T, error), opts ...TxnOption,
) (T, error) {
	var last lastResult[T]
	return last.unless(c.Update(ctx, last.record(fn), opts...))
}

// BatchValue is like [Client.Batch] for a function that has a result. It returns the result of the run that has taken
// effect, or the zero value with any error; see [Client.UpdateValue].
func (c *Client) BatchValue[T any](ctx context.Context, fn func(context.Context, *Txn) (T, error)) (T, error) {
	var last lastResult[T]
	return last.unless(c.Batch(ctx, last.record(fn)))
}

// ViewValue is like [Client.View] for a function that has a result. It returns that result, or the zero value with any
// error.
func (c *Client) ViewValue[T any](
	ctx context.Context, fn func(context.Context, *Snapshot) (T, error), opts ...SnapshotOption,
) (T, error) {
	var last lastResult[T]
	return last.unless(c.View(ctx, last.record(fn), opts...))
}

// lastResult holds the result of a function's latest run. That run is the one that counts if the call succeeds: Update,
// Batch and View run their function on the caller's goroutine, and never go back to an earlier run.
type lastResult[T any] struct{ value T }

// record returns a function that calls fn and stores its result. It returns nil for a nil fn, which the call rejects.
func (r *lastResult[T]) record[A any](fn func(context.Context, A) (T, error)) func(context.Context, A) error {
	if fn == nil {
		return nil
	}
	return func(ctx context.Context, arg A) (err error) {
		r.value, err = fn(ctx, arg)
		return err
	}
}

// unless returns the stored result, or the zero value and err if the call has failed.
func (r *lastResult[T]) unless(err error) (T, error) {
	if err != nil {
		var zero T
		return zero, err
	}
	return r.value, nil
}
