package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tikvx/tikvx/tests/support/watchmodel"
)

// watchTable is the file with the expected number of states for each configuration of package watchmodel.
const watchTable = "tests/support/watchmodel/testdata/states.tsv"

// quickWatchStates is the largest number of states of a watchmodel configuration that QUICK=1 searches.
const quickWatchStates = 40_000

// searchWatches searches the configurations of package watchmodel, and prints a line for each. It returns their numbers
// of states and transitions, and the violations.
func searchWatches(o options) (results []watchmodel.Result, _ error) {
	table, err := readCounts(watchTable, o)
	if err != nil {
		return nil, err
	}
	var failures []error
	for _, c := range watchmodel.Configurations() {
		if !strings.Contains(c.Name, o.only) || o.quick && table.rows.States(c.Name) > quickWatchStates {
			continue
		}
		began := time.Now()
		r := watchmodel.Search(c)
		results = append(results, r)
		printLine(c.Name, r.States, r.Ends, r.Transitions, r.Depth, time.Since(began))
		if r.Violation != "" {
			failures = append(failures, fmt.Errorf("%s: %s", c.Name, r.Violation))
		} else {
			table.record(c.Name, r.States, r.Ends)
		}
	}
	return results, errors.Join(append(failures, table.err)...)
}
