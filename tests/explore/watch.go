package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tikvx/tikvx/adapters/sim/explore/ledger"
	"github.com/tikvx/tikvx/tests/watchmodel"
)

// watchTable is the file with the expected number of states for each configuration of package watchmodel.
const watchTable = "tests/watchmodel/testdata/states.tsv"

// quickWatchStates is the largest number of states of a watchmodel configuration that QUICK=1 searches.
const quickWatchStates = 40_000

// searchWatches searches the configurations of package watchmodel, and prints a line for each. It returns their numbers
// of states and transitions, and the violations.
func searchWatches(quick bool, only string, update, blind bool) (results []watchmodel.Result, _ error) {
	rows, err := ledger.Read(watchTable)
	if err != nil {
		return nil, err
	}
	var failures []error
	for _, c := range watchmodel.Configurations() {
		if !strings.Contains(c.Name, only) || quick && rows.States(c.Name) > quickWatchStates {
			continue
		}
		began := time.Now()
		r := watchmodel.Search(c)
		results = append(results, r)
		printLine(c.Name, r.States, r.Ends, r.Transitions, r.Depth, time.Since(began))
		if update && r.Violation == "" {
			rows.Set(c.Name, r.States, r.Ends)
		}
		wrong := r.Violation
		if wrong == "" && !blind {
			wrong = rows.Check(c.Name, r.States, r.Ends)
		}
		if wrong != "" {
			failures = append(failures, fmt.Errorf("%s: %s", c.Name, wrong))
		}
	}
	if update {
		failures = append(failures, rows.Write(watchTable))
	}
	return results, errors.Join(failures...)
}
