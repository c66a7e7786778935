package ports

// Epoch is a region's version in Raft: ConfVer counts changes of its peers,
// Version counts splits and merges (TiKV: metapb.RegionEpoch).
type Epoch struct {
	ConfVer, Version uint64
}

// Newer reports whether e is ahead of o in at least one part and behind in none.
func (e Epoch) Newer(o Epoch) bool {
	return e != o && e.ConfVer >= o.ConfVer && e.Version >= o.Version
}

// RegionVersion identifies a region at one epoch.
type RegionVersion struct {
	ID    RegionID
	Epoch Epoch
}

// PeerRole is a peer's role in its Raft group.
type PeerRole uint8

// The roles of peers (metapb.PeerRole).
const (
	RoleVoter PeerRole = iota
	RoleLearner
	RoleIncomingVoter
	RoleDemotingVoter
)

// Peer is one replica of a region.
type Peer struct {
	ID      PeerID
	Store   StoreID
	Role    PeerRole
	Witness bool
	// Pending is true if PD reports that the peer's log lags behind the leader's. It is not sent to stores.
	Pending bool
}

// Region describes a region. Range is in PD's key space: it has the bounds as PD and TiKV store them, which are
// memcomparable-encoded if the client's codec encodes keys. A Region is immutable once it has been posted in an event.
type Region struct {
	RegionVersion
	Range KeyRange
	Peers []Peer
	// Leader is the leader's peer ID as known to the sender, or 0 if unknown.
	Leader PeerID
	// Down lists peers that PD reports as down.
	Down []PeerID
}

// Buckets divide a region into parts for parallel scans (TiKV: metapb.Buckets). Leaders compute buckets periodically
// and report them separately from the region. After a split or a merge, the outer bounds may therefore differ from the
// region's range in either direction. Buckets are immutable once posted.
type Buckets struct {
	// Version increases whenever the bounds or the leader change.
	Version uint64
	// Keys are the bucket bounds in PD's key space, in ascending order. There are at least two. The first and the last are
	// the region's bounds when the buckets were computed. An empty key means unbounded.
	Keys [][]byte
}

// Peer returns the peer with the given id, false when the region has none.
func (r *Region) Peer(id PeerID) (Peer, bool) {
	for _, p := range r.Peers {
		if p.ID == id {
			return p, true
		}
	}
	return Peer{}, false
}

// PeerOn returns the peer on the given store, false when the region has none.
func (r *Region) PeerOn(store StoreID) (Peer, bool) {
	for _, p := range r.Peers {
		if p.Store == store {
			return p, true
		}
	}
	return Peer{}, false
}

// StoreState is PD's view of a store.
type StoreState uint8

// The states of a store. The tombstone state is final.
const (
	StoreUp StoreState = iota
	StoreOffline
	StoreTombstone
)

// Label is one of a store's location labels.
type Label struct {
	Key, Value string
}

// Store describes a TiKV store. Immutable once posted.
type Store struct {
	ID      StoreID
	Address string
	State   StoreState
	Labels  []Label
	// Space is the store's disk space. It is zero in the result of a [Query]; see [AdminStoreSpace].
	Space Space
	// LastHeartbeat is the time of the store's last heartbeat to PD. It is 0 if unknown, and in the result of a [Query].
	// Stores send a heartbeat every 10 seconds, so a store without a heartbeat for a minute is down or cannot reach PD.
	LastHeartbeat Timestamp
	// StatusAddress is the host:port of the store's HTTP server, which has its metrics and configuration. Version is the
	// store's version, such as "8.5.4". Each is empty if the store has not reported it.
	StatusAddress, Version string
}

// Space is a store's disk space, in bytes.
type Space struct {
	// Capacity is the size of the disk, or the store's quota on it. Used is the size of the store's data. Available is the
	// remaining free space.
	Capacity, Used, Available uint64
}

// Endpoint is the destination of a request: a store and its last known address.
type Endpoint struct {
	Store   StoreID
	Address string
}
