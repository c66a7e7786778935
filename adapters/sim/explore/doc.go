// Package explore searches every behaviour of small configurations: a few clients, a few keys, a limited number of
// faults. It runs the machines of core, and the storage engine of the simulator and its rules for the admission of
// requests themselves, not a model of them.
//
// # The states
//
// A state consists of the clients, the stored data, the regions and the oracle. A client has a [Program], the machine
// of its current call (of core/txn, core/read or core/lock), and everything that is in flight: requests, replies,
// timers, requests to the oracle. In a pessimistic transaction it has the core/pessimistic.Session that the real client
// has, and only performs its actions. It also has a cleaner (core/lock.Cleaner), which removes the locks that reads
// have met, with requests of its own. The cleaner continues after the end of the program, and ends when the client
// crashes. With [Program].Kept a keeper (core/txn.KeepAlive) sends the heartbeats that the session asks for. A step is
// one of these:
//
//   - the oracle returns a timestamp (a client begins, or gets another one),
//   - the leader of a region executes a request,
//   - a reply arrives, or a timer fires,
//   - a fault, as long as the configuration allows another one (see [Fault]).
//
// There is no time: everything in flight can take any time. Four rules replace clocks. The TTL of a lock ends when
// the oracle's time advances beyond the lives of all locks. A client may check a lock again a given number of times;
// further pauses end only when no other step is possible. And when no other step is possible while a client waits for a
// lock, the lock expires. A prewrite whose error leaves the outcome in doubt is repeated once; then the deadline
// passes.
//
// Stores choose the commit timestamps of one-phase and async commits above their max_ts, which reads raise. A new
// leader gets its max_ts from the oracle. A store replies at once to a request for a key that is locked, and the client
// pauses.
//
// A lost request may still be executed at any later time, or never. The same holds for the requests of a client that
// has crashed or does not await them any more, and for a duplicate, which is made when its request is executed. One
// that forces a lock (fair locking) can lock a key that its transaction has committed; that lock expires.
//
// Not modelled: the tables that the operations of a client share. A client has the regions as of its last question to
// the region table, and the table answers at once. Its stores are always reachable, it caches no outcomes of
// transactions, nothing is refused before it is sent, and the oracle answers every question. There is no deadlock
// detector: a deadlock ends when its locks expire. Without a keeper locks get no heartbeats between two operations, and
// the client does not ask its keeper whether the transaction is lost. Pauses have no
// lengths, so that random ones make no difference: each step begins with the same generator. Seeded runs (tests/simrun)
// have all of that.
//
// # What is checked
//
// Of two optimistic transactions that have written a key, one began after the commit of the other. Nothing is committed
// twice or below the min_commit_ts of its lock, and versions do not vanish. The primary decides for the secondaries.
// The outcome of a transaction that a store reports is final, and so is one that a client puts into its cache or that
// an operator is told. A commit returns Committed or Aborted only if that is final, and Unknown only after a message
// was lost or the context or the time of the call has ended. No machine waits for ever, spins or panics. At every end,
// with the remaining locks resolved, each transaction is committed on all of its keys or on none. After commits in two
// phases no locks remain, unless a message was lost or doubled, a client has crashed or a deadline has passed. See
// invariant.go.
//
// Isolation is judged by the versions in the engine and by what the calls of a program have returned, never by the
// state of its session (history.go):
//
//   - Reads of keys that are not locked return the versions of one timestamp; each run of a statement has its own.
//   - A committed write or lock follows the version that the program last saw of the key, or that it has locked.
//   - After a read, no record of another transaction lies between the read timestamp and the commit of a key that was
//     written, or locked exclusively without its value. Under a shared lock no other version does.
//   - The commit timestamp is above every timestamp at which the transaction has read.
//   - Without faults, operators and expired locks, a transaction loses no lock unless it has given up a primary. A
//     write conflict then needs a read, and another transaction that was not committed before it.
//
// # The search
//
// Depth first, with a set of the fingerprints of the states that were seen. A state is a handful of components, and
// components are kept once each. The result of a step for a component comes from the real machine or engine the first
// time, and is kept: both are deterministic, which is their contract, so that most transitions are a few look-ups.
// TestMemoryChangesNothing computes every result anew, and compares.
//
// Two reductions keep the number of states down. Clients with equal programs can be exchanged for one another, so that
// a fingerprint takes them in the order of their own fingerprints; values are made from start timestamps, so that they
// do not depend on the client. And a client for which exactly one thing is in flight, a reply or a pause that ends by
// itself, goes first: no step of another client depends on it, nor does it depend on them, except through requests that
// it has yet to send. Only its steps are taken there, its faults included. This does not hold for a step that asks for
// the regions while they can still change, nor while its cleaner has locks to remove: the locks that reads hand to a
// cleaner, and whether it still works on the same locks then, depend on the order. TestReductionsKeepTheEnds shows that
// without reductions no machine is in another state, and no end is another. (Sleep sets, which save transitions but no
// states, are not used: transitions are cheap here, and states take the memory.)
//
// # Violations
//
// After a violation the search is made once more, breadth first, so that its transcript is as short as possible. `make
// explore` prints it: one step a line, and the violation. Committed to testdata with the name of its configuration it
// is a test, see [Explorer.Replay]. The transcripts there are those of stores and clients that tests break.
//
// TestDrawnPrograms searches programs that are drawn at random, which combine the calls in more ways than the committed
// configurations do.
//
// The numbers of states are committed, too (testdata/states.tsv): a change needs an explanation there. `go run
// ./tests/explore -update` writes new numbers and leaves the explanation empty.
package explore
