package sm

import "github.com/tikvx/tikvx/ports"

// Region is a region table's entry. Immutable: the table replaces entries.
type Region struct {
	ports.Region
	// Leading is the index in Peers of the presumed leader.
	Leading int
	// FailEpoch is the fail epoch of that peer's store when the entry was made or the
	// peer was last found to lead. If the store has a newer one, it has failed since,
	// and the peer may lead no more.
	FailEpoch uint32
	// Doubt is the evidence against the leader, nil if there is none.
	Doubt *Doubt
	// Slot is the entry's bit in the access marks of a sweep.
	Slot uint32
	// Expiry is the instant after which the entry must be loaded anew.
	Expiry ports.Instant
}

// Doubt is what calls have reported that were not served by a region. Immutable.
type Doubt struct {
	// Unserved has the bit of each peer (of the first 64 in Peers) that did not serve the call that asked it last. No
	// other peer has named it as the leader since.
	Unserved uint64
	// Since is the instant since which the leader has not served the calls that asked it, 0 if it serves.
	Since ports.Instant
	// Reload is the instant from which on PD may be asked again without a question.
	Reload ports.Instant
	// Silent has the bit of each peer (as above) that has not served a read which another peer can serve as well. It
	// counts until SilentUntil. Silences is how many there were in a row.
	Silent      uint64
	SilentUntil ports.Instant
	Silences    uint8
	// Review is when PD is asked whether the region has got a replica that reads have missed, 0 if none has.
	Review ports.Instant
}

// RegionView is an immutable snapshot of the region table. Keys are in PD's key
// space.
type RegionView interface {
	// Find returns the entry that holds key; nil when it is missing, expired or
	// to be loaded anew.
	Find(key []byte, now ports.Instant) *Region
	// FindByEnd returns the entry whose keys lie just below end (the last region
	// when end is empty); nil as above.
	FindByEnd(end []byte, now ports.Instant) *Region
}

// SafePoint is how far garbage is collected, as far as the client has learnt: what is read
// at TS or later is complete. The zero value belongs to clients without a source of
// safe points, which check nothing.
type SafePoint struct {
	// Checked: there is a source.
	Checked bool
	TS      ports.Timestamp
	// Until is the instant up to which the answer is valid; 0 when every use needs a question of its own.
	Until ports.Instant
}

// Liveness is what probes say about a store.
type Liveness uint8

// The states of liveness. A store is reachable until proven otherwise.
const (
	Reachable Liveness = iota
	// Suspect: a request failed and no probe has answered since.
	Suspect
	Unreachable
)

// Store is a store table's entry. Immutable: the table replaces entries.
type Store struct {
	ports.Store
	// FailEpoch counts the failures of the store; regions compare it.
	FailEpoch uint32
	Liveness  Liveness
	// Dormant: the store is Unreachable and no call has wanted it lately, so that the probe interval grows.
	Dormant bool
	// Via is the store through which this one answers while it is Unreachable; zero if there is none.
	Via ports.Endpoint
	// BusyUntil is the instant until which the store is taken to be busy.
	BusyUntil ports.Instant
	// SlowUntil is the instant until which the store's own report that it is slow counts.
	SlowUntil ports.Instant
	// Silent is the number of regions of which the store has left reads unanswered since it has served a request.
	Silent uint8
	// Stalled is the number of regions whose leaders there have not served since the store has served a request.
	Stalled uint8
	// Reviewed is when reads last had the labels of all stores loaded anew.
	Reviewed ports.Instant
}

// StoreView is an immutable snapshot of the store table.
type StoreView interface {
	// Store returns the entry, nil when the table must be asked.
	Store(id ports.StoreID) *Store
}

// TxnStatus is the final status of a transaction: committed at CommitTS, or
// rolled back when CommitTS is 0.
type TxnStatus struct {
	CommitTS ports.Timestamp
}

// TxnView is an immutable snapshot of the cache of final transaction statuses.
type TxnView interface {
	Status(start ports.Timestamp) (TxnStatus, bool)
}
