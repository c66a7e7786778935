package ports

import "time"

// SafePointAge is how long a client may rely on a cached txn safe point. A GC worker waits longer than this between
// advancing the txn safe point and advancing the GC safe point (TiDB: 100 s).
const SafePointAge = 90 * time.Second

// SafePointSource is the part of a [Placement] that reports the progress of garbage collection.
//
// Every call results in exactly one [EventPlaced] or [EventRefused] with the call's token. The event's TS is the safe
// point: reads below it are no longer allowed.
//
// The event's Collected field gives the kind of safe point. If Collected is false, TS is PD's txn safe point. Stores
// keep older versions for a while longer, so a cached value stays valid for [SafePointAge]. If Collected is true, PD
// has no GC states (8.5) and TS is the GC safe point, so stores may already have dropped older versions. Only a safe
// point that was requested after a read then proves that the read was complete. [ServiceGC] provides the txn safe point
// in that case.
type SafePointSource interface {
	SafePoint(deadline Instant, tok Tok, sink Sink)
}
