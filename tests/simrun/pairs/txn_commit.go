package pairs

import (
	"context"
	"errors"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// identify gets and checks the transaction's ID. The step is skipped if ID fails because the transaction has no primary
// yet.
func (c *caller) identify(*step) error {
	t := c.txn
	id, err := t.ID()
	hasPrimary := len(t.locked) > 0 && t.pessimistic || t.hasWrites() && !t.pessimistic
	switch {
	case errors.Is(err, app.ErrMisuse) && !hasPrimary:
		return errSkipped
	case err != nil:
		return err
	case id.StartTS != t.start || !t.touched[string(id.Primary)]:
		c.failf(verdict.Documented, "the ID is %v", id)
	}
	t.id, t.maybeLocked[string(id.Primary)] = &id, true
	return nil
}

func (c *caller) commit(*step) error {
	t := c.txn
	commit, err := t.Commit(c.ctx)
	switch {
	case c.opener == "Client.Update":
		return err
	case t.ended:
		c.expect("whether a second end is ErrFinished", errors.Is(err, app.ErrFinished), true)
		return nil
	case t.aborted:
		t.ended = true
		if err == nil && t.hasWrites() {
			c.failf(verdict.TrueOutcomes, "an aborted transaction commits")
		} else if err != nil && !errors.Is(err, app.ErrTxnAborted) {
			_ = c.checkError(nil, err)
		}
		return nil
	}
	return c.checkCommit(commit, err)
}

// commitLimit is the duration of CommitWithin. Only faults delay a transaction for so long.
const commitLimit = 20 * time.Second

// checkCommit records the result of a commit, and checks it against the transaction's options.
func (c *caller) checkCommit(commit app.Commit, err error) error {
	t, has := c.txn, c.txn.options.has
	if t.ended, t.outcome, t.commit = true, app.OutcomeOf(err), commit; err != nil {
		return c.checkError(nil, err)
	}
	c.Committed++
	c.acknowledged[""] = max(c.acknowledged[""], commit.TS)
	for k := range t.writes {
		c.acknowledged[k] = max(c.acknowledged[k], commit.TS)
	}
	for option, holds := range map[string]bool{
		"ReportCommit": c.reported == commit, "CommitAfter": commit.TS > c.commitAfter, "OnMemory": t.memory > 0,
		"CheckCommitTS": commit.TS == t.approved, "ValidUntil": commit.TS <= t.bound,
		"AlsoValidUntil": commit.TS <= t.addedBound,
		"CommitWithin":   commit.TS.Time().Sub(t.start.Time()) <= commitLimit,
		"TwoPhaseOnly":   commit.Mode != app.OnePhase && commit.Mode != app.AsyncCommit,
	} {
		if has(option) && t.hasWrites() && !holds {
			c.failf(verdict.OptionsApply, "the commit %+v ignores %s", commit, option)
		}
	}
	return nil
}

func (c *caller) rollback(*step) error {
	c.txn.ended = true
	return c.txn.Rollback(c.ctx)
}

func (c *caller) closeClient(*step) error {
	c.txn.ended = true
	return c.db.Close(c.ctx)
}

func (c *caller) abort(s *step) error {
	if t := c.txn; !t.ended {
		if err := c.identify(s); err != nil {
			return err
		}
		t.aborted = true
	}
	return c.queryOutcome(c.db.AbortTxn)
}

func (c *caller) resolve(*step) error {
	if !c.txn.ended {
		return errSkipped
	}
	return c.queryOutcome(c.db.ResolveOutcome)
}

// queryOutcome checks that the cluster reports the outcome that the caller knows.
func (c *caller) queryOutcome(query func(context.Context, app.TxnID) (app.Commit, error)) error {
	t := c.txn
	if t.id == nil || t.outcome == app.Committed && !t.hasWrites() {
		return errSkipped
	}
	t.queried = true
	commit, err := query(c.ctx, *t.id)
	if outcome := app.OutcomeOf(err); c.healthy() || outcome != app.Unknown {
		c.expect("the outcome", []any{outcome, commit.TS}, []any{t.outcome, t.commit.TS})
	}
	return nil
}
