package sm

import (
	"github.com/tikvx/tikvx/core/key"
	"github.com/tikvx/tikvx/ports"
)

// Env is what surrounds the machines of one operation: its generator, its token
// counter, the path to the machine that is being stepped, and read-only views of
// the shared tables. The runner refreshes the views before each step.
//
// An Env belongs to one operation and is cloned with it by value.
type Env struct {
	// gen is the generation of the newest token. addr is the path to the machine that is being stepped, and depth the
	// number of its hops.
	gen   uint32
	depth uint8
	addr  ports.Addr

	// Rand is the operation's generator; the host seeds it.
	Rand Rand
	// Codec translates between user keys and PD's key space.
	Codec key.Codec
	// Knobs are the client's limits; shared and immutable.
	Knobs *Knobs
	// Regions, Stores and Txns are immutable snapshots of the tables. Those of tables without a field here are
	// returned by [ViewOf].
	Regions RegionView
	Stores  StoreView
	Txns    TxnView
	// Clock is the newest timestamp that the client has seen, with the instant at
	// which it arrived; zero before the first.
	Clock Clock
	// SafePoint says which snapshots may have holes.
	SafePoint SafePoint
	// Trouble is why PD does not return regions at present; zero while it does.
	Trouble ports.Cause
	// Visitor counts visited transitions; nil in production.
	Visitor Visitor
	// NoteLocks: MetLock adds to Locks. The runner empties the list before each step.
	NoteLocks bool
	Locks     []MetLock
	// Units is what requests of resource groups have cost, in request units. The runner sets it to 0 before each step.
	Units float64
	// Scratch is memory for keys in PD's key space, valid until the next use.
	Scratch []byte

	others []any
}

// Clock is a timestamp with the instant of its arrival.
type Clock struct {
	TS ports.Timestamp
	At ports.Instant
}

// Visitor counts (machine, state, event) triples, for coverage in simulation.
type Visitor interface {
	Visit(machine, state string, kind ports.EventKind)
}

// Inspector is a [Visitor] that a runner also shows each step of a root machine, before it performs the effects. Tests
// check the machine contract with it.
type Inspector interface {
	Visitor
	Inspect(m Machine, env *Env, ev *ports.Event, out *Effects)
}

// Visit reports a transition. Each Step begins with it.
func (e *Env) Visit(machine, state string, kind ports.EventKind) {
	if e.Visitor != nil {
		e.Visitor.Visit(machine, state, kind)
	}
}

// MetLock is a lock of another transaction that was in the way.
type MetLock struct {
	Holder ports.Timestamp
	// Ended: the transaction has ended.
	Ended bool
}

// MetLock reports a lock to observers. What a machine does never depends on it.
func (e *Env) MetLock(holder ports.Timestamp, ended bool) {
	if e.NoteLocks {
		e.Locks = append(e.Locks, MetLock{holder, ended})
	}
}

// TakeHolder returns the last transaction among Locks that lives, 0 if there is none, and removes its name there.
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

// Token returns a fresh token for the machine that is being stepped. Its generation is
// never 0, which machines keep while they await nothing: after the greatest generation
// comes 1.
func (e *Env) Token() ports.Tok {
	e.gen++
	if e.gen == 0 {
		e.gen = 1
	}
	return ports.Tok{Addr: e.addr, Gen: e.gen}
}

// Gen returns the generation of the newest token. An operation that is used again keeps
// it: tokens up to it belong to earlier uses.
func (e *Env) Gen() uint32 { return e.gen }

// SetGen lets tokens continue after a generation. The zero Env begins with 1.
func (e *Env) SetGen(gen uint32) { e.gen = gen }

// Hop returns the child for which the event is meant, 0 when it is meant for the
// machine that is being stepped. Children are therefore numbered from 1.
func (e *Env) Hop(ev *ports.Event) uint8 { return ev.Tok.Addr.Hop(int(e.depth)) }

// Enter makes the child with the given hop (1 to 255) the machine being stepped.
func (e *Env) Enter(hop uint8) {
	e.addr = e.addr.With(int(e.depth), hop)
	e.depth++
}

// Leave makes the parent the machine being stepped again.
func (e *Env) Leave() {
	e.depth--
	e.addr &= 1<<(8*uint(e.depth)) - 1
}

// RegionKey encodes a user key into Scratch, in PD's key space.
func (e *Env) RegionKey(user []byte) []byte {
	e.Scratch = e.Codec.RegionKey(e.Scratch[:0], user)
	return e.Scratch
}

// Locate returns the usable region that holds the user key, nil when the table
// has none and must be asked.
func (e *Env) Locate(user []byte, now ports.Instant) *Region {
	return e.Regions.Find(e.RegionKey(user), now)
}
