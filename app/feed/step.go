package feed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// advance moves the position to end in steps. changes has all changes between them, and possibly earlier ones. It
// retries by itself, because a new watch would receive the whole backlog again.
func (f *feed) advance(ctx context.Context, changes []app.Change, end position) error {
	for f.isBefore(end) {
		first := sort.Search(len(changes), func(i int) bool { return !positionBefore(&changes[i]).isBefore(f.position) })
		last, smallest := 0, stepEnd(changes, first, 1, f.opts.MaxStep)
		err := f.retry(ctx, func(ctx context.Context) error {
			f.warnOfLag(ctx)
			last = stepEnd(changes, first, f.stepSize, f.opts.MaxStep)
			to := end
			if last < len(changes) {
				to = positionBefore(&changes[last])
			}
			err := f.timeStep(ctx, changes[first:last], to)
			if last == smallest && last-first > 1 && isTransient(err) && errors.Is(err, context.DeadlineExceeded) {
				err = fmt.Errorf("one transaction's %d changes may need a lower MaxStep or a longer timeout: %w", last-first, err)
			}
			return err
		}, func(err error) bool {
			isFinal := errors.Is(err, ErrRetired) || errors.Is(err, ErrFormat)
			return !isFinal && (last > smallest || isTransient(err))
		})
		if err == nil {
			err = f.retry(ctx, f.moveBarrier, isTransient)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// timeStep takes a step within its time, and sizes the next one: half as large after a failure, and twice as large if
// that fits into the timeout.
func (f *feed) timeStep(ctx context.Context, changes []app.Change, to position) error {
	began, deadline := f.access.Driver().Now(), f.access.Deadline(ctx)
	limit := deadline.Sub(began)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := f.step(ctx, deadline, changes, to)
	took := f.access.Driver().Now().Sub(began)
	if err != nil && (took >= limit || ctx.Err() != nil) {
		err = timeoutError{err, limit}
	}
	if err != nil {
		f.stepSize = max(len(changes)/2, 1)
	} else if took < limit/2 {
		f.stepSize = min(max(f.stepSize, 2*len(changes)), f.opts.MaxStep)
	}
	return err
}

// timeoutError is the error of a step whose time is up. It is an outage, whatever the function has made of the end of
// its context.
type timeoutError struct {
	cause error
	limit time.Duration
}

// Error implements error.
func (e timeoutError) Error() string {
	limit := e.limit.Round(time.Millisecond)
	return fmt.Sprintf("a step did not end within %v (see WithDefaultTimeout): %v", limit, e.cause)
}

// Unwrap returns what the timeout of a call matches.
func (timeoutError) Unwrap() []error { return []error{app.ErrUnavailable, context.DeadlineExceeded} }

// commitLimit returns the [app.CommitWithin] that ends the heartbeats of a step's lock at its deadline, even if the
// function never returns. The extra second lets the deadline come first, although PD's clock advances in ticks.
func (f *feed) commitLimit(deadline ports.Instant) app.TxnOption {
	left := deadline.Sub(f.access.Driver().Now())
	return app.CommitWithin(min(max(left, 0), 24*time.Hour) + time.Second)
}

// stepEnd returns the end of a step of about size changes from first. The step has at most maxStep changes, and divides
// only a transaction that has more.
func stepEnd(changes []app.Change, first, size, maxStep int) int {
	cut := first + min(size, len(changes)-first)
	if cut == len(changes) || changes[cut].StartTS == 0 {
		return cut
	}
	isSameTxn := func(i int) bool {
		return changes[i].StartTS == changes[cut].StartTS && changes[i].CommitTS == changes[cut].CommitTS
	}
	start := sort.Search(cut, isSameTxn)
	end := cut + sort.Search(len(changes)-cut, func(i int) bool { return !isSameTxn(cut + i) })
	switch {
	case end-start > maxStep:
		return cut
	case start > first:
		return start
	}
	return end
}

// step commits the effects of changes together with the new position. If the position has moved, by a rival or by a
// commit with an unknown outcome, step only adopts it: the transaction's snapshot may lack the effects so far.
func (f *feed) step(ctx context.Context, deadline ports.Instant, changes []app.Change, to position) error {
	var stored record
	err := f.db.Update(ctx, func(ctx context.Context, tx *app.Txn) (err error) {
		if err := tx.Configure(f.commitLimit(deadline)); err != nil {
			return err
		}
		stored, err = f.lockRecord(ctx, tx)
		if err != nil || stored.position != f.position {
			return err
		}
		if len(changes) > 0 {
			if err := f.apply(ctx, tx, slices.Clone(changes)); err != nil {
				return err
			}
		}
		stored.position = to
		return tx.Put(f.key, stored.encode())
	}, app.Pessimistic())
	if err == nil {
		f.adopt(stored)
	}
	return err
}
