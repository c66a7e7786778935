// Package sm defines the contract between state machines and their runners.
//
// A machine is a plain value. [Machine.Step] takes one event, updates the state and appends [Effect] values to a
// caller-owned list. The runner performs the effects on the ports and delivers each result as an event. A machine gets
// the time from the event, randomness from [Env.Rand], and shared state from the immutable views in [Env]. It never
// blocks, starts a goroutine or reads a clock, so the same code runs in production, in the simulator and in the model
// checker.
//
// # Rules
//
// Machines are total: every kind of event is legal in every state, and an unexpected event is ignored. They are
// deterministic: the same state, environment and event give the same result.
//
// Nesting: a parent holds its children as fields. It finds the addressed child with [Env.Hop], steps the child between
// [Env.Enter] and [Env.Leave], checks whether the child is done, and switches exhaustively over its result. Children
// never call their parents.
//
// Waiting: [Env.Token] returns a new token. The machine stores the token's generation and compares it with the event's.
// Generations are numbered across the whole operation, are never 0, and repeat only after 2^32-1 others, so late and
// duplicate responses are ignored. Matching the address is not enough: a timer cannot be cancelled, and may fire while
// the child at its address awaits something else.
//
// Completion: [Effects.Answer] unblocks the caller, but the machine may be reused only once Done returns true. A
// machine is done when none of its effects is outstanding, unless it is waiting for its caller.
//
// Deadlines: every effect carries its own deadline, so an event always arrives. The machine then compares event.Now
// with the operation's deadline.
package sm

import "github.com/tikvx/tikvx/ports"

// Machine is the part of the contract that a runner needs. The rest is CloneInto (see [Cloneable]) and the rules in the
// package comment.
type Machine interface {
	// Step processes one event. The event and its reply are valid only during the call.
	Step(env *Env, ev *ports.Event, out *Effects)
	// Done reports that the machine will emit nothing more and may be reused.
	Done() bool
	// Fingerprint writes every field that decides future behaviour.
	Fingerprint(h *Hash)
	// String names the state and what is awaited, without keys or values.
	String() string
}

// Cloneable is a machine type that supports deep copies: after m.CloneInto(dst), changes to one value do not affect the
// other. dst may hold an earlier value, whose memory is reused where that is safe.
type Cloneable[T any] interface {
	*T
	Machine
	CloneInto(dst *T)
}
