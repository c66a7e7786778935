package ports

import (
	"math"
	"time"
)

// KeyspaceID identifies a keyspace, a share of the key space that one application
// has to itself; PD allocates it, in 24 bits.
type KeyspaceID uint32

// The keyspaces that have names of their own: that of a cluster without keyspaces,
// and the one that PD makes at the beginning (PD: pkg/keyspace/constant).
const (
	NullKeyspace    KeyspaceID = math.MaxUint32
	DefaultKeyspace KeyspaceID = 0
)

// KeyspaceState is what may be done with a keyspace (keyspacepb.KeyspaceState).
type KeyspaceState uint8

// The states of a keyspace. Only an enabled one may be used; a tombstone never
// comes back.
const (
	KeyspaceEnabled KeyspaceState = iota
	KeyspaceDisabled
	KeyspaceArchived
	KeyspaceTombstone
)

// String returns the name that PD has for the state, in small letters.
func (s KeyspaceState) String() string {
	switch s {
	case KeyspaceEnabled:
		return "enabled"
	case KeyspaceDisabled:
		return "disabled"
	case KeyspaceArchived:
		return "archived"
	case KeyspaceTombstone:
		return "tombstone"
	}
	return "unknown"
}

// KeyspaceUser is told for which keyspace a client works. A [Placement] may implement it, too: then the answers of an
// [Oracle] and a [SafePointSource] that belong to it are those for the keyspace. The safe point is the greater one of
// the cluster's, by which stores drop data, and that of a keyspace with [Keyspace.OwnGC].
type KeyspaceUser interface {
	// UseKeyspace is called once, before anything is asked but for the keyspace itself.
	UseKeyspace(k Keyspace)
}

// Keyspace describes a keyspace. OwnGC: its garbage is collected by itself (PD:
// gc_management_type is keyspace_level); otherwise it shares the states of
// [NullKeyspace].
type Keyspace struct {
	ID    KeyspaceID
	Name  string
	State KeyspaceState
	OwnGC bool
}

// Forever is the life of a barrier that never expires.
const Forever time.Duration = math.MaxInt64

// Barrier keeps the txn safe point at or below TS for TTL from now on. PD rounds
// what is left of a life down to seconds.
type Barrier struct {
	Name string
	TS   Timestamp
	TTL  time.Duration
}

// GCState is how far the garbage of a keyspace is collected (PD: pkg/gc). Snapshots
// at TxnSafePoint and later may be read; versions that no snapshot at GCSafePoint or
// later sees may be dropped. Both only grow, and GCSafePoint <= TxnSafePoint, except
// between an upgrade from a PD without GC states and the next collection.
type GCState struct {
	// Keyspace is whose state it is: [NullKeyspace] for one without a GC of its own.
	Keyspace                  KeyspaceID
	TxnSafePoint, GCSafePoint Timestamp
	// Barriers are those of the keyspace, by name, and Global those of all keyspaces; expired ones have no TTL.
	Barriers, Global []Barrier
}

// AdminKind says what PD is asked to return or to do.
type AdminKind uint8

// The requests. What is not named by a request is ignored.
const (
	// AdminGCState asks for the GC state of Keyspace, its barriers only with Barriers.
	AdminGCState AdminKind = iota
	// AdminAdvanceTxnSafePoint moves the txn safe point of Keyspace to TS, or as far
	// as barriers let it.
	AdminAdvanceTxnSafePoint
	// AdminAdvanceGCSafePoint moves the GC safe point of Keyspace to TS.
	AdminAdvanceGCSafePoint
	// AdminSetBarrier makes or replaces the barrier Name of Keyspace, at TS for TTL,
	// which is rounded up to seconds; AdminDeleteBarrier removes it.
	AdminSetBarrier
	AdminDeleteBarrier
	// AdminSetGlobalBarrier and AdminDeleteGlobalBarrier do the same with barriers that
	// hold in all keyspaces.
	AdminSetGlobalBarrier
	AdminDeleteGlobalBarrier
	// AdminKeyspace asks for the keyspace with Name, AdminKeyspaceByID the one that is Keyspace.
	AdminKeyspace
	AdminKeyspaceByID
	// AdminScatter begins to spread leaders and peers of Regions over the stores;
	// regions of one Group are spread evenly among themselves.
	AdminScatter
	// AdminScattering asks whether Region is being scattered.
	AdminScattering
	// AdminFindTiDB asks whether a TiDB server uses the cluster.
	AdminFindTiDB
	// AdminKeyspaces asks for all keyspaces, AdminCreateKeyspace makes one with Name, and AdminSetKeyspaceState gives
	// the one that is Keyspace the state State.
	AdminKeyspaces
	AdminCreateKeyspace
	AdminSetKeyspaceState
	// AdminExternalTimestamp asks for the external timestamp, 0 if it was never set. AdminSetExternalTimestamp raises
	// it to TS, which PD must have reached.
	AdminExternalTimestamp
	AdminSetExternalTimestamp
	// AdminResourceGroup asks for the resource group of Keyspace with Name. AdminAcquireTokens reports what the group
	// has consumed, and asks for Tokens. Both are for clients, not for administrators.
	AdminResourceGroup
	AdminAcquireTokens
	// AdminStoreSpace asks for the space that Store has reported last, and when it did.
	AdminStoreSpace
)

// Wait returns how long PD may wait for the stores before it answers a request of the kind. It creates a keyspace only
// when its regions are split (PD: keyspace.wait-region-split-timeout).
func (k AdminKind) Wait() time.Duration {
	if k == AdminCreateKeyspace {
		return 30 * time.Second
	}
	return 0
}

// AdminRequest is what PD is asked.
type AdminRequest struct {
	Kind     AdminKind
	Keyspace KeyspaceID
	Name     string
	TS       Timestamp
	TTL      time.Duration
	Barriers bool
	Region   RegionID
	Regions  []RegionID
	Group    string
	State    KeyspaceState
	Tokens   TokenRequest
	Store    StoreID
}

// AdminRefusal is why PD did not do what it was asked to. Nothing has changed then.
type AdminRefusal uint8

// The refusals (PD: pkg/errs/errno.go).
const (
	AdminAccepted AdminRefusal = iota
	// AdminRefusedOther is a refusal without a known reason.
	AdminRefusedOther
	// AdminRefusedArgument: the request makes no sense: a life of a barrier that is not
	// above 0, a barrier without a name.
	AdminRefusedArgument
	// AdminRefusedReserved: the name of the barrier, or the keyspace, is PD's own.
	AdminRefusedReserved
	// AdminRefusedDecreasing: a safe point or the external timestamp would go back.
	AdminRefusedDecreasing
	// AdminRefusedBeyondTxn: the GC safe point would pass the txn safe point.
	AdminRefusedBeyondTxn
	// AdminRefusedBehindTxn: a safe point has passed the barrier already.
	AdminRefusedBehindTxn
	// AdminRefusedSharedGC: the keyspace has no GC of its own to be managed.
	AdminRefusedSharedGC
	// AdminRefusedNoKeyspace: PD knows no such keyspace.
	AdminRefusedNoKeyspace
	// AdminRefusedNoRegion: PD knows no such region.
	AdminRefusedNoRegion
	// AdminRefusedKeyspaceExists: there is a keyspace with the name.
	AdminRefusedKeyspaceExists
	// AdminRefusedKeyspaceState: the keyspace cannot go from its present state to that one.
	AdminRefusedKeyspaceState
	// AdminRefusedFuture: PD has not reached the timestamp.
	AdminRefusedFuture
	// AdminRefusedNoGroup: PD knows no such resource group.
	AdminRefusedNoGroup
	// AdminRefusedNoEtcd: PD has no GC states, and its etcd cannot be used in their place.
	AdminRefusedNoEtcd
	// AdminRefusedGCStates: a PD with GC states has written some, so the txn safe point in etcd is its own.
	AdminRefusedGCStates
)

// AdminReply is PD's answer. Only what the request asked for is set, and with a
// refusal nothing else. Immutable once posted.
type AdminReply struct {
	Refusal AdminRefusal
	// GC answers AdminGCState.
	GC GCState
	// NoGCStates: PD has no GC states, and the request was carried out with [ServiceGC].
	NoGCStates bool
	// Old and New are a safe point before and after it was to be advanced; Blocker is
	// PD's description of what kept it from getting to where it should. New is also the external timestamp.
	Old, New Timestamp
	Blocker  string
	// Barrier is the one that was set, or deleted; Found is false where there was none
	// to delete. Found also answers AdminFindTiDB, and says that the external timestamp was TS already.
	Barrier Barrier
	Found   bool
	// Keyspace answers all requests about one keyspace, Keyspaces AdminKeyspaces, by ID.
	Keyspace  Keyspace
	Keyspaces []Keyspace
	// Failed are the regions that PD does not scatter.
	Failed []RegionID
	// Scattering answers AdminScattering.
	Scattering bool
	// Resources answers AdminResourceGroup, and Tokens AdminAcquireTokens.
	Resources ResourceGroup
	Tokens    TokenGrant
	// Costs answers AdminResourceGroup, too. It is nil if PD's configuration does not have them or cannot be read.
	Costs *UnitCosts
	// Space answers AdminStoreSpace. It is zero if the store has not reported since PD's leader began.
	Space Space
	// Heartbeat answers AdminStoreSpace, too: when PD heard of the store last, 0 if it does not know.
	Heartbeat Timestamp
}

// Admin is PD as an administrator uses it. Every call is answered by exactly one
// [EventPlaced] with Admin set, or [EventRefused], with its token. The request is
// borrowed until the call returns.
//
// A change that ends with [EventRefused] may have been made. All changes can be asked
// for again: they lead to the same state, or are refused by PD.
type Admin interface {
	Administer(req *AdminRequest, deadline Instant, tok Tok, sink Sink)
}
