package sm

import "github.com/tikvx/tikvx/ports"

// grantedSlot is the slot of a store that the machine at addr may use in the current step; see [Knobs].StoreLimit.
type grantedSlot struct {
	addr  ports.Addr
	store ports.StoreID
}

// GrantSlot records that the machine being stepped has a slot of a store, until DropSlot.
func (e *Env) GrantSlot(store ports.StoreID) { e.slot = grantedSlot{e.addr, store} }

// HasSlot reports whether the machine being stepped has a slot of a store.
func (e *Env) HasSlot(store ports.StoreID) bool { return e.slot == grantedSlot{e.addr, store} }

// DropSlot forgets the granted slot. A machine calls it when it uses the slot, and the runner after the step.
func (e *Env) DropSlot() { e.slot = grantedSlot{} }
