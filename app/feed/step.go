package feed

import (
	"context"
	"errors"
	"slices"
	"sort"
	"time"

	"github.com/tikvx/tikvx/app"
)

// quickStep is the time of a step up to which the next one may be twice as large. A failure halves the steps.
const quickStep = 10 * time.Second

// advance moves the position to end in steps. changes has all changes between them, and possibly earlier ones. It
// retries by itself, because a new watch would receive the whole backlog again.
func (f *feed) advance(ctx context.Context, changes []app.Change, end position) error {
	for f.isBefore(end) {
		first := sort.Search(len(changes), func(i int) bool { return !positionBefore(&changes[i]).isBefore(f.position) })
		var last int
		var took time.Duration
		err := f.retry(ctx, func(ctx context.Context) error {
			last = stepEnd(changes, first, f.stepSize, f.opts.MaxStep)
			to, began := end, f.access.Driver().Now()
			if last < len(changes) {
				to = positionBefore(&changes[last])
			}
			err := f.step(ctx, changes[first:last], to)
			took = f.access.Driver().Now().Sub(began)
			return err
		}, func(err error) bool {
			f.stepSize = max((last-first)/2, 1)
			canShrink := stepEnd(changes, first, 1, f.opts.MaxStep) < last
			isFinal := errors.Is(err, ErrRetired) || errors.Is(err, ErrFormat)
			return !isFinal && (canShrink || isTransient(err))
		})
		if err == nil {
			err = f.retry(ctx, f.moveBarrier, isTransient)
		}
		if err != nil {
			return err
		}
		if took < quickStep {
			f.stepSize = min(max(f.stepSize, 2*(last-first)), f.opts.MaxStep)
		}
	}
	return nil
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
func (f *feed) step(ctx context.Context, changes []app.Change, to position) error {
	var stored record
	err := f.db.Update(ctx, func(ctx context.Context, tx *app.Txn) (err error) {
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
		f.record = stored
	}
	return err
}
