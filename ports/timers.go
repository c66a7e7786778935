package ports

// Timers is the host's clock.
type Timers interface {
	// Now returns the current instant. It never decreases.
	Now() Instant
	// Arm posts one [EventTimer] with the token at the given instant or soon after. A timer cannot be cancelled; the
	// receiver ignores the token if it no longer waits for it.
	Arm(at Instant, tok Tok, sink Sink)
}
