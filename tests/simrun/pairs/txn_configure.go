package pairs

import (
	"errors"
	"maps"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/tests/simrun/verdict"
)

// Configure always accepts the options in alwaysLate, and accepts those in optimisticLate until the transaction is
// pessimistic. For the option Pessimistic itself, see [caller.configure].
var (
	alwaysLate     = []string{"TwoPhaseOnly", "CausalConsistency", "CommitWithin", "SplitLargeWrites", "ReportCommit"}
	optimisticLate = []string{
		"HighPriority", "LowPriority", "ResourceGroup", "Unlimited", "ResourceTag", "RequestSource", "TxnSource",
		"AllowDiskFull", "BlockReaders",
	}
)

// lateOptions draws the options of a Configure. One call in three may have any option of a transaction.
func (d drawer) lateOptions() []string {
	names := d.some(slices.Concat(alwaysLate, optimisticLate, []string{"Pessimistic"}), 5)
	if d.oneIn(3) {
		names = append(names, pick(d, optionsOfKind(txnOption)...))
	}
	return d.shuffled(names)
}

// configure adds options to the transaction, and checks that Configure fails with ErrMisuse exactly when the manual
// says so.
func (c *caller) configure(s *step) error {
	t := c.txn
	err := t.Configure(build[app.TxnOption](site{c.run, c.db, c, nil, c.arg}, s.late)...)
	if t.pipelined {
		return err
	}
	var mustRefuse, mayRefuse bool
	for _, name := range s.late {
		switch {
		case slices.Contains(optimisticLate, name):
			mustRefuse = mustRefuse || t.pessimistic
		case name != "Pessimistic":
			mustRefuse = mustRefuse || !slices.Contains(alwaysLate, name)
		case !t.pessimistic:
			mustRefuse = mustRefuse || len(t.locked) > 0 || t.id != nil
			// Assertions and locks forbid Pessimistic, but the model is unsure of them here: an assertion may have been ignored
			// or undone, and OnlyIfExists does not say whether it has locked a written key.
			mayRefuse = len(t.claimed) > 0 || slices.Contains(slices.Collect(maps.Values(t.maybeLocked)), true)
		}
	}
	c.used.configured = c.used.configured.with(s.late...)
	switch {
	case errors.Is(err, app.ErrMisuse) && (mustRefuse || mayRefuse):
		return errSkipped
	case err != nil:
		return err
	case mustRefuse:
		c.failf(verdict.Refusals, "it succeeds, although the manual says ErrMisuse")
	}
	t.late, t.options = append(t.late, s.late...), t.options.with(s.late...)
	t.pessimistic, c.scopes.txn = t.options.has("Pessimistic"), c.scopes.txn.union(t.options)
	return nil
}
