package slowcluster

import (
	"path"
	"time"
)

// goals has the smallest delay at which a result of each kind is acceptable.
var goals = map[string]time.Duration{"fails": 150 * sec, "locks": 45 * sec, "requests": 25 * sec}

// accepted lowers the goals of the cells that match a pattern.
var accepted = map[string]time.Duration{
	"*/pd": 8 * sec, // PDOptions.Timeout is 3 s, as in client-go
	// Readers push min_commit_ts faster than the commit travels, as they do with client-go.
	"TwoPhaseBesideReader/own": 300 * ms, "TwoPhaseBesideReader/far": 300 * ms,
	"LargeBesideReader/far": 300 * ms, "PipelinedBesideReader/far": 300 * ms,
	// StaleTimestamp ignores a store after half a second.
	"StaleRead/own": sec, "StaleRead/network": sec, "StaleRead/far": sec,
	// A new lock's TTL is 3 s, an old one's 20 s, and a lease must be acquired in a quarter of its 45 s.
	"HeldLock/far": sec, "HeldLock/own": 2500 * ms, "OldLock/*": 25 * sec, "Lease/*": 8 * sec,
	"LargeBesideReader/queue": 25 * sec, "PipelinedBesideReader/*": 25 * sec,
	// A read's cleanup gets 5 s. The next call that meets a lock removes it.
	"ScanAfterAsyncCrash/queue": 2500 * ms, "ScanAfterAsyncCrash/disk": 2500 * ms,
	// A request that must not be repeated is unknown after its timeout.
	"RawPlugin/reads": 70 * sec,
	// These limits are not inevitable, but hardly any cluster is so slow for so long.
	"Large/queue": 25 * sec, "LockAfterCrash/*": 25 * sec, "CommitAfterCrash/*": 45 * sec,
	"GC/queue": 45 * sec, "GC/disk": 45 * sec, "Flashback/reads": 70 * sec,
}

// limitOf returns the smallest delay at which a row may have a bad result of the given kind.
func limitOf(operation, slowness, kind string) time.Duration {
	limit := goals[kind]
	for pattern, d := range accepted {
		if ok, _ := path.Match(pattern, operation+"/"+slowness); ok {
			limit = min(limit, d)
		}
	}
	return limit
}
