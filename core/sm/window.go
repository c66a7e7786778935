package sm

import "github.com/tikvx/tikvx/ports"

// Lane separates a store's reads from its writes, which TiKV queues separately.
type Lane uint8

// The lanes, and their number.
const (
	Reads Lane = iota
	Writes
	Lanes
)

// LaneOf returns the lane of a command.
func LaneOf(verb ports.Verb) Lane {
	if verb.Proposes() {
		return Writes
	}
	return Reads
}

// String implements [fmt.Stringer].
func (l Lane) String() string {
	return [...]string{Reads: "reads", Writes: "writes", Lanes: "invalid"}[min(l, Lanes)]
}

// Window is the state of the admission window of one lane of a store; see package limit.
type Window struct {
	// Active means that the store is overloaded, so that requests need a slot. Serving implies it.
	Active bool
	// Serving means that the store has served a request of the lane, or redirected one from its queue, within
	// [ports.SilenceLimit]: it is busy, not stuck.
	Serving bool
	// Backlog means that so many rollbacks are repeated at the store that they need a slot.
	Backlog bool
}

// Windows is an immutable snapshot of the stores that have an active window or a backlog.
type Windows map[ports.StoreID][Lanes]Window

// Of returns the window for a command at a store.
func (w Windows) Of(store ports.StoreID, verb ports.Verb) Window {
	if len(w) == 0 {
		return Window{}
	}
	return w[store][LaneOf(verb)]
}

// Throttled reports whether a request of the lane may have to wait for a slot, at any store.
func (e *Env) Throttled(lane Lane) bool { return e.Knobs.StoreLimit > 0 || e.Overloaded[lane] }
