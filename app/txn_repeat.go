package app

import (
	"context"

	"github.com/tikvx/tikvx/core/sm"
)

// withInjectedRepeats lets a simulated test repeat the runs of a function of [Client.Batch] that commit nothing. Batch
// repeats such a run if it has seen writes that are then not committed, which a small test would hardly ever meet.
// Outside a simulated test, the result is fn.
func (c *Client) withInjectedRepeats(fn func(context.Context, *Txn) error) func(context.Context, *Txn) error {
	test, isSimulated := c.settings.readWitness.(interface{ RepeatsRun() bool })
	if !isSimulated {
		return fn
	}
	return func(ctx context.Context, t *Txn) error {
		err := fn(ctx, t)
		c.driver.AwaitTurn()
		if !t.endsWithoutCommit(ctx, err) || !test.RepeatsRun() {
			return err
		}
		e := &Error{Code: ErrConflict, Op: batchOp, Outcome: Aborted, Text: "injected by the simulator"}
		return t.attribute(e, &sm.Failure{Code: sm.FailConflict})
	}
}

// endsWithoutCommit reports whether a function that has returned err has decided, from what it has read, to commit
// nothing.
func (t *Txn) endsWithoutCommit(ctx context.Context, err error) bool {
	switch {
	case ctx.Err() != nil:
		return false
	case err == nil:
		return t.ReadOnly()
	}
	return OutcomeOf(err) != Unknown && !isCallFailure(ctx, err)
}
