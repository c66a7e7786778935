package view

import (
	"slices"

	"github.com/tikvx/tikvx/internal/tuplecodec"
)

// tuplesOf maps each quoted key of the events that is a tuple to its text.
func tuplesOf(events []Event) map[string]string {
	tuples := map[string]string{}
	for _, e := range events {
		keys := slices.Clone(e.Keys)
		for _, r := range e.Ranges {
			keys = append(keys, r[:]...)
		}
		for _, p := range slices.Concat(e.Reads, e.Writes) {
			keys = append(keys, p.Key)
		}
		for _, quoted := range quoteKeys(keys) {
			if text, ok := tuplecodec.DescribeQuoted(quoted); ok {
				tuples[quoted] = text
			}
		}
	}
	return tuples
}
