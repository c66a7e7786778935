package ports

import "time"

// Attempt describes one request that got a response, failed or was abandoned.
type Attempt struct {
	Verb   Verb
	Store  StoreID
	Region RegionID
	// Fault is the region error, FaultNone when the region served the request.
	Fault FaultKind
	// Cause is set if no response arrived.
	Cause CauseKind
	// Elapsed is the time from submitting the request to its result.
	Elapsed time.Duration
}

// Observer receives telemetry from a client, and cannot change the client's behaviour. Its methods are called from many
// goroutines, must not block, and must not call back into the client.
type Observer interface {
	// OnAttempt is called for every request that got a response, failed or was abandoned.
	OnAttempt(Attempt)
	// OnBackoff is called when an operation starts to wait before a retry.
	OnBackoff(kind string, wait time.Duration)
	// OnRegionLoad is called when a region was loaded from PD.
	OnRegionLoad(regions int, elapsed time.Duration)
	// OnCommit is called when a commit returns. The outcome is "committed", "aborted" or "unknown".
	OnCommit(outcome string, keys int, elapsed time.Duration)
}
