package ports

// Oracle allocates timestamps (PD's TSO). Every call results in exactly one [EventTimestamp] or [EventRefused] with the
// call's token. The timestamp is greater than every timestamp that any client received before the call was made.
type Oracle interface {
	Timestamp(deadline Instant, tok Tok, sink Sink)
	TimestampServiceSource
}

// TimestampServiceSource is the part of an [Oracle] that reports whether its timestamps come from PD's separate
// timestamp service (microservice mode). That service has one allocator for each keyspace group, and the allocators are
// not synchronized. A store has a single max_ts for all groups, and validates that max_ts against group 0.
type TimestampServiceSource interface {
	// HasTimestampService reports whether the timestamp service currently allocates the cluster's timestamps. It does not
	// block, and is safe for concurrent use.
	HasTimestampService() bool
}
