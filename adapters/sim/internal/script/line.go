package script

import (
	"fmt"

	"github.com/tikvx/tikvx/ports"
)

// Line reports how one line of a script has been applied.
type Line struct {
	// Line is the 1-based line number in the text passed to [World.Script]. Text is the line's text.
	Line int
	Text string
	// Matched counts the requests that met the rule's conditions. Struck counts those to which the action was applied.
	Matched, Struck int
	// Never explains why no request in this cluster can match the rule. It is empty if a match is possible.
	Never string
}

// Lines returns the lines of all scripts in the order in which they were added, without comments. stores is the number
// of stores in the cluster.
func (l *Rules) Lines(stores int) []Line {
	var lines []Line
	for _, rules := range [][]rule{l.ended, l.active} {
		for i := range rules {
			r := &rules[i]
			lines = append(lines, Line{
				Line: r.line, Text: r.text, Matched: r.matched, Struck: min(max(r.matched-r.nth+1, 0), r.times),
				Never: r.unmatchableReason(stores),
			})
		}
	}
	return lines
}

// unmatchableReason explains why a rule can never match, or returns "" if it can.
func (r *rule) unmatchableReason(stores int) string {
	switch {
	case int(r.store) > stores:
		return fmt.Sprintf("there is no store %d, only 1 to %d", r.store, stores)
	case r.primary && r.verb != ports.VerbNone && !canTargetPrimary(r.verb):
		return fmt.Sprintf("the condition primary does not apply to %s", r.verb)
	case r.action == Destroy && r.verb != ports.VerbNone && !r.verb.Proposes():
		return fmt.Sprintf("%s applies only to writes, and %s is not a write", r.action, r.verb)
	}
	return ""
}

// canTargetPrimary reports whether targetsPrimary can be true for a command type.
func canTargetPrimary(v ports.Verb) bool {
	switch v {
	case ports.VerbPrewrite, ports.VerbCommit, ports.VerbCheckTxnStatus, ports.VerbTxnHeartBeat:
		return true
	default:
		return false
	}
}
