package main

import (
	"errors"
	"fmt"

	"github.com/tikvx/tikvx/adapters/sim/explore/ledger"
	"github.com/tikvx/tikvx/tests/support/statecount"
)

// counts compares the numbers of states with a table, or updates it.
type counts struct {
	options options
	path    string
	rows    *ledger.Table
	// err collects the failures.
	err error
}

func readCounts(path string, o options) (*counts, error) {
	rows, err := ledger.Read(path)
	return &counts{options: o, path: path, rows: rows}, err
}

// record takes the counts of a complete search. It prints and saves a difference at once, so that an interrupted run
// keeps its results.
func (c *counts) record(name string, states, ends int) {
	wrong := statecount.Check(c.rows, name, states, ends)
	if c.options.update { // an update also records a small growth
		wrong = c.rows.Check(name, states, ends)
	}
	if wrong == "" {
		return
	}
	if !c.options.blind {
		fmt.Printf("differs: %s: %s\n", name, wrong)
	}
	if c.options.update {
		c.rows.Set(name, states, ends)
		c.rows.Explain(name, c.options.why)
		c.err = errors.Join(c.err, c.rows.Write(c.path))
		wrong = c.rows.Check(name, states, ends)
	}
	if wrong != "" && !c.options.blind {
		c.err = errors.Join(c.err, fmt.Errorf("%s: %s", name, wrong))
	}
}
