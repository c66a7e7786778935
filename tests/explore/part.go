package main

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikvx/tikvx/adapters/sim/explore"
	"github.com/tikvx/tikvx/adapters/sim/explore/ledger"
)

// parts is the number of parts of the search: one for each day of the week.
const parts = 7

// selectPart returns the configurations of a part, or all for part 0. From the largest down, each configuration goes to
// the part that has the fewest states so far.
func selectPart(configs []explore.Config, rows *ledger.Table, part int) ([]explore.Config, error) {
	if part < 0 || part > parts {
		return nil, fmt.Errorf("there is no part %d: the parts are 1 to %d", part, parts)
	}
	if part == 0 {
		return configs, nil
	}
	largestFirst := func(a, b explore.Config) int { return cmp.Compare(rows.States(b.Name), rows.States(a.Name)) }
	var selected []explore.Config
	states := make([]int, parts)
	for _, c := range slices.SortedStableFunc(slices.Values(configs), largestFirst) {
		smallest := slices.Index(states, slices.Min(states))
		states[smallest] += max(rows.States(c.Name), 1)
		if smallest == part-1 {
			selected = append(selected, c)
		}
	}
	return selected, nil
}
