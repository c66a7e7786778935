package ports

// Oracle allocates timestamps (PD's TSO). Every call is answered by exactly one
// [EventTimestamp] or [EventRefused] with its token. A timestamp is greater than
// every timestamp that was answered anywhere before the call was made.
type Oracle interface {
	Timestamp(deadline Instant, tok Tok, sink Sink)
}

// TimestampServiceSource is implemented by an [Oracle] whose timestamps may come from PD's separate timestamp service
// (microservice mode). That service has an allocator for each keyspace group. The allocators are not synchronized,
// while a store has one max_ts for all of them, and checks it against group 0.
type TimestampServiceSource interface {
	// HasTimestampService reports whether that service allocates the cluster's timestamps now. It does not wait. Safe
	// for concurrent use.
	HasTimestampService() bool
}
