package sm

import (
	"slices"

	"github.com/tikvx/tikvx/ports"
)

// Table is a machine that all operations of a client share. One loop steps all tables. Operations report facts and ask
// questions by effects, which the runner brings to the tables that they are for, and read what the tables have
// published last. A question is for one table, a fact can be for several. The tables of a client are listed in
// core/tables.
//
// Besides the events that concern it, a table receives an EventSweep every second.
type Table interface {
	Machine
	// Learns reports whether a fact is for the table, and is worth a step, given the views and limits of the
	// operation that reports it. Answers reports whether a question is for the table. Both are called from any
	// goroutine, and so read nothing of the table itself.
	Learns(env *Env, now ports.Instant, fact *ports.Fact) bool
	Answers(ask *ports.Ask) bool
	// Publish brings the table's own part of the views up to date, and reports whether that has changed. It is called
	// once before the first step, and after each.
	Publish(views *Views) bool
}

// Departure is the value of a fact that the runner reports when an operation that has used [Effects.Await] has ended.
// A table drops the questions of that operation that it has not answered.
type Departure struct {
	// Op is that of the operation's [ports.Waiter].
	Op uint64
}

// Views are what operations see of the tables. What they refer to is immutable.
type Views struct {
	// Regions to Trouble are those of [Env].
	Regions   RegionView
	Stores    StoreView
	Txns      TxnView
	Clock     Clock
	SafePoint SafePoint
	Trouble   ports.Cause
	// RegionCount, TxnCount and Cleaning are the entries of the region table and of the cache of final statuses, and
	// the transactions whose locks are being removed.
	RegionCount, TxnCount, Cleaning int
	// KeyspaceState is the state that PD has reported last for the client's keyspace; enabled if there is none.
	KeyspaceState ports.KeyspaceState
	// Warning is text for the client's log. The runner clears it.
	Warning string

	others []any
}

// SetView puts a table's view into the place of its previous one, which has the same type. It is for tables whose view
// has no field in [Views]. Operations read it with [ViewOf].
func SetView[T any](v *Views, view T) {
	i := slices.IndexFunc(v.others, func(other any) bool { _, found := other.(T); return found })
	v.others = slices.Clone(v.others) // earlier views share the list
	if i < 0 {
		v.others = append(v.others, view)
		return
	}
	v.others[i] = view
}

// ViewOf returns the view of type T that a table has published. Without such a table, as in an exhaustive search, it
// returns the zero value, and machines go on without what the table does.
func ViewOf[T any](e *Env) T {
	for _, other := range e.others {
		if view, found := other.(T); found {
			return view
		}
	}
	var none T
	return none
}

// SetViews lets the operation see other views of the tables.
func (e *Env) SetViews(v *Views) {
	e.Regions, e.Stores, e.Txns, e.Clock = v.Regions, v.Stores, v.Txns, v.Clock
	e.SafePoint, e.Trouble, e.others = v.SafePoint, v.Trouble, v.others
}
