package query

import (
	"bytes"

	"github.com/tikvx/tikvx/app"
)

// rangesProblem describes why ranges do not ascend without overlapping, or returns "".
func rangesProblem(ranges []app.KeyRange) string {
	for i, r := range ranges {
		switch {
		case len(r.End) > 0 && bytes.Compare(r.Start, r.End) > 0:
			return "end before start"
		case i > 0 && (len(ranges[i-1].End) == 0 || bytes.Compare(r.Start, ranges[i-1].End) < 0):
			return "they overlap or do not ascend; sort the ranges, and merge those that overlap"
		}
	}
	return ""
}
