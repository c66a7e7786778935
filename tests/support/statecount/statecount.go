// Package statecount compares the size of a search with the repository's tables of states.
package statecount

import "github.com/tikvx/tikvx/adapters/sim/explore/ledger"

// Check is like [ledger.Table.Check], but lets the number of states grow by less than a quarter. It accepts no fall,
// which can mean that the search has lost behaviours.
func Check(table *ledger.Table, name string, states, ends int) string {
	recorded := table.States(name)
	if states >= recorded && 4*(states-recorded) < recorded && table.Check(name, recorded, ends) == "" {
		return ""
	}
	return table.Check(name, states, ends)
}
