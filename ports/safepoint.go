package ports

import "time"

// SafePointAge is how long a client may rely on a txn safe point after PD has returned it. Collectors wait longer than
// this between the txn and the GC safe point (TiDB: 100 s).
const SafePointAge = 90 * time.Second

// SafePointSource reports how far garbage is collected. A [Placement] may implement it, too; reads and commits of old
// transactions are checked only where it does.
//
// Every call is answered by exactly one [EventPlaced] or [EventRefused] with its
// token. The event's TS is the timestamp below which nothing may be read any more.
//
// Collected says which kind of safe point PD has. When it is false, TS is PD's txn safe point: stores keep what lies
// below it for a while longer, so that a stored answer stays valid for [SafePointAge]. When it is true, PD has no GC
// states (8.5), and stores may already have dropped what lies below TS: only a request that was sent after a read
// proves that the read was complete. [ServiceGC] then has the txn safe point.
type SafePointSource interface {
	SafePoint(deadline Instant, tok Tok, sink Sink)
}
