package proptest

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// checkDeleteRange checks [app.Client.DeleteRange]. Keys that are written concurrently may remain. If the call fails,
// keys in the ranges that it reports as Rest may remain, too.
func (ck *checker) checkDeleteRange(r *result) string {
	const others = -1 // differs from the transaction number of every other call, which may be 0
	defer func() {
		ck.attempts = append(ck.attempts, attempt{txn: others, until: r.locksGoneBy(), has: r.step.covers})
	}()
	if r.err != nil {
		touched := slices.ContainsFunc(keysOf(ck.player), func(k string) bool {
			return r.step.covers(k) && ck.touchedByOthers(0, 0, k)
		})
		if r.step.invalidRange() && errors.Is(r.err, app.ErrMisuse) || touched && errors.Is(r.err, app.ErrUnavailable) {
			return ck.checkRangeReport(r)
		}
		if wrong := r.checkError(); wrong != "" {
			return wrong
		}
	}
	return ck.checkRangeReport(r)
}

// checkRangeReport compares the report of a DeleteRange with the data in the stores.
func (ck *checker) checkRangeReport(r *result) string {
	report, deleted := &r.report, 0
	for i := range ck.history {
		if c := &ck.history[i]; ck.deletedBy(r, c) {
			deleted += len(c.writes)
		}
	}
	switch {
	case (r.err == nil) != (len(report.Rest) == 0):
		return fmt.Sprintf("%v, but the rest is %q", r.err, report.Rest)
	case report.Items > deleted:
		return fmt.Sprintf("%d keys were deleted, not %d", deleted, report.Items)
	case deleted > 0 && app.OutcomeOf(r.err) == app.Aborted:
		return fmt.Sprintf("%d keys were deleted, although the outcome is aborted: %v", deleted, r.err)
	}
	for k := range ck.history.at(r.after + 1) {
		left := slices.ContainsFunc(report.Rest, func(rest ports.KeyRange) bool { return rest.Contains([]byte(k)) })
		if r.step.covers(k) && !left && ck.history.last(k, r.after+1).ts <= r.before+1 {
			return fmt.Sprintf("%q is still there", k)
		}
	}
	return ""
}

// fromDeleteRange reports whether any [app.Client.DeleteRange] call can have made commit c.
func (ck *checker) fromDeleteRange(c *commit) bool {
	return slices.ContainsFunc(ck.results, func(r result) bool { return ck.deletedBy(&r, c) })
}

// deletedBy reports whether r is a DeleteRange call that can have made commit c.
func (ck *checker) deletedBy(r *result, c *commit) bool {
	if r.step.who != "all" || r.step.verb != "delete-range" || c.start <= r.before || c.start > r.after ||
		slices.Contains(ck.startTimestamps, c.start) {
		return false
	}
	for k, w := range c.writes {
		if !w.deleted || !r.step.covers(k) {
			return false
		}
	}
	return true
}
