package sm

import (
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// Env is the context shared by the machines of one operation: the random number generator, the token counter, the
// address of the machine being stepped, and read-only views of the shared tables. The runner refreshes the views before
// each step.
//
// An Env belongs to one operation and is cloned with it by value.
type Env struct {
	// gen is the generation of the newest token. addr is the address of the machine being stepped, and depth is its
	// nesting depth.
	gen   uint32
	depth uint8
	addr  ports.Addr

	// Rand is the operation's random number generator. The runner seeds it.
	Rand Rand
	// Codec translates between user keys and PD's key space.
	Codec key.Codec
	// Knobs are the client's limits; shared and immutable.
	Knobs *Knobs
	// Regions, Stores and Txns are immutable snapshots of the region cache, the store cache and the transaction status
	// cache. [ViewOf] returns the views of other tables.
	Regions RegionView
	Stores  StoreView
	Txns    TxnView
	// Clock is the newest timestamp that the client has seen, with its arrival time. It is zero until the first timestamp
	// arrives.
	Clock Clock
	// SafePoint is the cached GC safe point. Snapshots below it may be incomplete.
	SafePoint SafePoint
	// Wall is the runner's last reading of the wall clock, or 0 if it has none. Unlike [ports.Event].Now, it advances
	// while the machine sleeps. It can also jump in either direction, so it only serves to expire SafePoint.
	Wall ports.Instant
	// Trouble is the reason why region queries to PD currently fail. It is zero while they succeed.
	Trouble ports.Cause
	// Windows has the admission windows of the overloaded stores. Overloaded says for each lane whether there is any.
	Windows    Windows
	Overloaded [Lanes]bool
	// Visitor counts visited transitions; nil in production.
	Visitor Visitor
	// Admits makes routed calls offer their requests to the application; see [Offer].
	Admits bool
	// NoteLocks makes [Env.MetLock] append to Locks. The runner empties Locks before each step.
	NoteLocks bool
	Locks     []MetLock
	// NoteBlockers makes [Env.BlockedBy] append to Blockers. The runner empties Blockers after each step.
	NoteBlockers bool
	Blockers     []Blocker
	// Units is the cost of resource group requests, in request units. The runner resets it to 0 before each step.
	Units float64
	// Scratch is memory for keys in PD's key space, valid until the next use.
	Scratch []byte

	extraViews []any
	slot       grantedSlot
}

// Clock is a timestamp together with its arrival time.
type Clock struct {
	TS ports.Timestamp
	At ports.Instant
}

// Visitor counts (machine, state, event) triples, for coverage in simulation.
type Visitor interface {
	Visit(machine, state string, kind ports.EventKind)
}

// Inspector is a [Visitor] that the runner also calls after each step of a root machine, before it performs the
// effects. Tests use it to check the machine contract.
type Inspector interface {
	Visitor
	Inspect(m Machine, env *Env, ev *ports.Event, out *Effects)
}

// Visit reports a transition to the Visitor. Every Step method calls it first.
func (e *Env) Visit(machine, state string, kind ports.EventKind) {
	if e.Visitor != nil {
		e.Visitor.Visit(machine, state, kind)
	}
}

// MetLock describes another transaction's lock that blocked the operation.
type MetLock struct {
	Holder ports.Timestamp
	// Ended is true if the lock's transaction has finished.
	Ended bool
}

// MetLock reports a lock to observers. It never affects the behaviour of a machine.
func (e *Env) MetLock(holder ports.Timestamp, ended bool) {
	if e.NoteLocks {
		e.Locks = append(e.Locks, MetLock{holder, ended})
	}
}

// Blocker describes the locks of the transaction Holder that have blocked a request. Waiter is the request's start_ts
// or read timestamp. Keys are immutable.
type Blocker struct {
	Waiter, Holder ports.Timestamp
	Keys           [][]byte
}

// BlockedBy reports locks that the operation now waits for. It never affects the behaviour of a machine.
func (e *Env) BlockedBy(b Blocker) {
	if e.NoteBlockers {
		e.Blockers = append(e.Blockers, b)
	}
}

// TakeHolder returns the start_ts of the last live transaction in Locks, or 0 if there is none. It clears that entry's
// Holder.
func (e *Env) TakeHolder() ports.Timestamp {
	for i := len(e.Locks) - 1; i >= 0; i-- {
		if l := &e.Locks[i]; !l.Ended && l.Holder != 0 {
			holder := l.Holder
			l.Holder = 0
			return holder
		}
	}
	return 0
}

// Token returns a new token for the machine being stepped. The generation is never 0, because machines use 0 to mean
// that nothing is awaited. It wraps around to 1.
func (e *Env) Token() ports.Tok {
	e.gen++
	if e.gen == 0 {
		e.gen = 1
	}
	return ports.Tok{Addr: e.addr, Gen: e.gen}
}

// Gen returns the generation of the newest token. A reused operation keeps its generation, so tokens up to this value
// belong to earlier uses.
func (e *Env) Gen() uint32 { return e.gen }

// SetGen makes new tokens start after gen. A zero Env starts at generation 1.
func (e *Env) SetGen(gen uint32) { e.gen = gen }

// Hop returns the number of the child that the event is addressed to, or 0 if it is addressed to the machine being
// stepped. Children are therefore numbered from 1.
func (e *Env) Hop(ev *ports.Event) uint8 { return ev.Tok.Addr.Hop(int(e.depth)) }

// Enter descends into the child with the given hop (1 to 255), which becomes the machine being stepped.
func (e *Env) Enter(hop uint8) {
	e.addr = e.addr.With(int(e.depth), hop)
	e.depth++
}

// Leave returns from a child to its parent. It undoes Enter.
func (e *Env) Leave() {
	e.depth--
	e.addr &= 1<<(8*uint(e.depth)) - 1
}

// RegionKey encodes a user key into Scratch, in PD's key space.
func (e *Env) RegionKey(user []byte) []byte {
	e.Scratch = e.Codec.RegionKey(e.Scratch[:0], user)
	return e.Scratch
}

// Locate returns the cached region that contains the user key, or nil if the region cache has no usable entry and a
// lookup is needed.
func (e *Env) Locate(user []byte, now ports.Instant) *Region {
	return e.Regions.Find(e.RegionKey(user), now)
}
