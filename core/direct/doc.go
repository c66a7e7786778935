// Package direct contains the root state machines for requests that the application encodes itself.
//
// [Locate] cuts ranges at the bounds of regions. [Call] sends an opaque request to a region, and [StoreCall] sends one
// to a store, or opens a stream. [Resolve] resolves given locks, and [Forget] drops cached routing data. [Survey] and
// [Divide] assign regions to TiFlash stores.
//
// Two rules hold for every request:
//
//   - A failure counts as not applied only if no attempt can have been executed. A request that is not repeatable is
//     never sent again after such an attempt.
//   - A method that only TiFlash implements is never sent to another store, because some of them end TiKV's process.
//
// The machines are not safe for concurrent use.
package direct
