package raw

// LateWrite identifies an atomic request that may still take effect after later writes of its keys.
type LateWrite struct {
	// Key is one of the request's keys, and Version the version in the epoch of its region. Stores reject the request once
	// that key's region has a higher version.
	Key     []byte `fp:"shared"`
	Version uint64
}

// InDoubtError wraps the error of an atomic batch that has left the outcome of some keys unknown.
type InDoubtError struct {
	Err error
	// Late lists the requests that may arrive late. All others take effect before any later write, or never.
	Late []LateWrite
}

// Error implements error.
func (e *InDoubtError) Error() string { return e.Err.Error() }

// Unwrap returns Err.
func (e *InDoubtError) Unwrap() error { return e.Err }
