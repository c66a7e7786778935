package sm

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Table is a machine shared by all operations of a client, such as the region cache. One loop steps all tables.
// Operations report facts and send lookups as effects, which the runner routes to the tables. Operations read the views
// that the tables last published. A lookup goes to one table; a fact may go to several. core/tables lists the tables of
// a client.
//
// A table also receives an EventSweep every second.
type Table interface {
	Machine
	// Learns reports whether the table needs to process a fact, given the views and limits of the reporting operation.
	// Answers reports whether the table handles a lookup. Both may be called from any goroutine, so they must not read the
	// table's state.
	Learns(env *Env, now ports.Instant, fact *ports.Fact) bool
	Answers(ask *ports.Ask) bool
	// Publish updates the table's part of the views and reports whether it changed. It is called once before the first
	// step and after every step.
	Publish(views *Views) bool
}

// Departure is the value of the fact that the runner reports when an operation that has used [Effects.Await] ends. A
// table then drops the operation's pending lookups.
type Departure struct {
	// Op identifies the operation, as in [ports.Waiter].
	Op uint64
}

// Views holds the snapshots of the tables that operations read. The data that it points to is immutable.
type Views struct {
	// The fields from Regions to Trouble are documented in [Env].
	Regions   RegionView
	Stores    StoreView
	Txns      TxnView
	Clock     Clock
	SafePoint SafePoint
	Trouble   ports.Cause
	// RegionCount and TxnCount are the sizes of the region cache and the transaction status cache. Cleaning is the number
	// of transactions whose locks are being cleaned up.
	RegionCount, TxnCount, Cleaning int
	// KeyspaceState is the state of the client's keyspace as last reported by PD. It is enabled for a client without a
	// keyspace.
	KeyspaceState ports.KeyspaceState
	// Warning is text for the client's log. The runner clears it.
	Warning string

	extraViews []any
}

// SetView publishes a table's view, replacing the previous view of the same type. It is for tables that have no field
// in [Views]. Operations read the view with [ViewOf].
func SetView[T any](v *Views, view T) {
	i := slices.IndexFunc(v.extraViews, func(other any) bool { _, found := other.(T); return found })
	v.extraViews = slices.Clone(v.extraViews) // earlier views share the list
	if i < 0 {
		v.extraViews = append(v.extraViews, view)
		return
	}
	v.extraViews[i] = view
}

// ViewOf returns the published view of type T. If no table publishes one, as in the model checker, it returns the zero
// value, and machines run without that table's feature.
func ViewOf[T any](e *Env) T {
	for _, other := range e.extraViews {
		if view, found := other.(T); found {
			return view
		}
	}
	var none T
	return none
}

// SetViews replaces the operation's views of the tables.
func (e *Env) SetViews(v *Views) {
	e.Regions, e.Stores, e.Txns, e.Clock = v.Regions, v.Stores, v.Txns, v.Clock
	e.SafePoint, e.Trouble, e.extraViews = v.SafePoint, v.Trouble, v.extraViews
}
