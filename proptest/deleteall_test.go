package proptest

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// deleteAll judges [app.Client.DeleteRange]. Keys that are written while it runs may stay, and when it fails, those of
// the rest that it reports.
func (j *judge) deleteAll(r *result) string {
	const others = -1 // its transactions are not those of any other call, whose number may be 0
	defer func() { j.attempts = append(j.attempts, attempt{txn: others, until: r.busy(), has: r.step.covers}) }()
	if r.err != nil {
		touched := slices.ContainsFunc(keysOf(j.player), func(k string) bool {
			return r.step.covers(k) && j.touched(0, 0, k)
		})
		if r.step.misused() && errors.Is(r.err, app.ErrMisuse) || touched && errors.Is(r.err, app.ErrUnavailable) {
			return j.reported(r)
		}
		if wrong := r.failed(); wrong != "" {
			return wrong
		}
	}
	return j.reported(r)
}

// reported compares the report of a deletion with what the stores have.
func (j *judge) reported(r *result) string {
	report, deleted := &r.report, 0
	for i := range j.history {
		if c := &j.history[i]; j.deletedBy(r, c) {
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
	for k := range j.history.at(r.after + 1) {
		left := slices.ContainsFunc(report.Rest, func(rest ports.KeyRange) bool { return rest.Contains([]byte(k)) })
		if r.step.covers(k) && !left && j.history.last(k, r.after+1).ts <= r.before+1 {
			return fmt.Sprintf("%q is still there", k)
		}
	}
	return ""
}

// deletedAll reports whether a commit can be one of [app.Client.DeleteRange].
func (j *judge) deletedAll(c *commit) bool {
	return slices.ContainsFunc(j.results, func(r result) bool { return j.deletedBy(&r, c) })
}

// deletedBy reports whether a commit can be one of a call.
func (j *judge) deletedBy(r *result, c *commit) bool {
	if r.step.who != "all" || r.step.verb != "delete-range" || c.start <= r.before || c.start > r.after ||
		slices.Contains(j.begun, c.start) {
		return false
	}
	for k, w := range c.writes {
		if !w.deleted || !r.step.covers(k) {
			return false
		}
	}
	return true
}
