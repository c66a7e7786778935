// Package watchmodel checks the real state machine of core/watch against a small model of TiKV's change feed. [Search]
// visits every order of a small configuration's steps, and [Walk] follows one order of a larger one.
//
// A step is one of these:
//
//   - a transaction begins, prewrites a key, gets its commit timestamp, or commits or rolls back a key,
//   - a store takes a request of its feed, takes a scan's snapshot, sends a scanned row, or sends resolved timestamps,
//   - the watch receives a feed's next event, a request is served, or the caller asks for the next batch,
//   - a fault, as long as the configuration allows one: a split, a merge, a broken stream, GC, an error of
//     the caller's disk, or a stall that makes the watch search for locks.
//
// Each batch must hold exactly the versions between the previous batch and its Through, in order. The watch must stay
// within its buffer. It may end only with the error that GC or an oversized transaction explains. When no step is left,
// time passes without further faults, and the watch must catch up.
//
// A watch that spills must yield the same batches. It may store no change that is newer than its catch-up, and must
// close its feeds before it yields stored changes.
//
// In the model, routing backoffs take no time, stores always respond, and no client dies. The seeded simulations cover
// the cases that this leaves out.
package watchmodel
