package app

import (
	"context"
	"errors"

	"github.com/tikvx/tikvx/core/sm"
	"github.com/tikvx/tikvx/core/txn"
	"github.com/tikvx/tikvx/ports"
)

// Update runs fn in a transaction and commits it. When the commit meets a conflict, or another operation has rolled the
// transaction back, the transaction is run again from its beginning, with growing pauses, until ctx ends, or without a
// deadline there, for as long as [WithDefaultTimeout] says; the time that runs of a [Pipelined] transaction take does
// not count there. fn may therefore be called several times and should have no effects but those of the transaction.
//
// An error of fn rolls the transaction back and is returned as it is, except that the transaction runs again after a
// lock that met a conflict or a deadlock, and after [ErrTooOld] if garbage collection has passed its start. A panic in
// fn rolls the transaction back, too, and goes on. After an outcome of [Unknown] nothing is run again.
//
// The transaction is Update's to end: Commit and Rollback are [ErrMisuse] inside fn,
// and everything is [ErrFinished] once Update has returned.
func (c *Client) Update(
	ctx context.Context, fn func(context.Context, *Txn) error, opts ...TxnOption,
) (err error) {
	const op = "update"
	defer c.observe(&ctx, &err, op, 0, c.costOfTxn(opts)).end(&err)
	if fn == nil {
		return misuse(op, "function", "nil")
	}
	if err := c.ready(ctx, op, txnKeys); err != nil {
		return err
	}
	deadline := c.deadline(ctx)
	random := sm.NewRand(c.driver.Draw())
	var policy txn.Retry
	var last error
	for runs := 1; ; runs++ {
		t, err := c.begin(ctx, op, deadline, opts, runs)
		if err != nil {
			return after(err, runs-1, last)
		}
		var o txn.Outcome
		switch err := t.call(ctx, fn); {
		case err == nil:
			if _, last = t.commit(ctx, op, deadline, &o); last == nil {
				return nil
			}
		case t.again != nil && errors.Is(err, t.again.err):
			last, o = err, t.again.outcome
		case c.collected(t.start, err):
			last, o = err, txn.Outcome{Kind: txn.Aborted, Failure: sm.Failure{Code: sm.FailTooOld}}
		default:
			return err
		}
		if _, limited := ctx.Deadline(); t.pipe != nil && !limited {
			deadline = deadline.Add(c.driver.Now().Sub(t.began))
		}
		pause, again := policy.Next(&o, c.driver.Now(), deadline, &random)
		if !again {
			return after(last, runs, nil)
		}
		if interrupted := c.sleep(ctx, "txnRetry", pause); interrupted != nil {
			return after(broken(ctx, op, Aborted, interrupted), runs, last)
		}
	}
}

// collected reports whether the function of an Update has failed because garbage collection has passed the start of its
// transaction. The ErrTooOld of an older snapshot that the function reads would come again in every run.
func (c *Client) collected(start ports.Timestamp, err error) bool {
	return errors.Is(err, ErrTooOld) && OutcomeOf(err) == Aborted && start < c.driver.SafePoint()
}

// after notes in the error that ends an Update how often the transaction was run, and
// what the run before came to.
func after(err error, runs int, last error) error {
	var e *Error
	if errors.As(err, &e) {
		e.Runs = runs
		if last != nil {
			e.Err = errors.Join(e.Err, last)
		}
	}
	return err
}

// call runs fn, and rolls back unless it returns without an error.
func (t *Txn) call(ctx context.Context, fn func(context.Context, *Txn) error) error {
	t.managed = true
	good := false
	defer func() {
		if !good {
			t.gate.discard()
			t.hold.releaseAsync()
			t.unlock(ctx)
		}
	}()
	err := fn(ctx, t)
	t.again = t.rerunDoomed(err, t.pipe.retryCauseOr(t.again))
	good = err == nil
	return err
}

// rerun is why a transaction is to be run again although it has not come to its commit.
type rerun struct {
	err     *Error
	outcome txn.Outcome
}
