package ports

import "time"

// Addr is the path from an operation's root state machine to the nested state machine that waits for an event. It has
// up to eight hops of eight bits, with the first hop in the lowest byte.
type Addr uint64

// MaxHops is the maximum nesting depth of state machines.
const MaxHops = 8

// Hop returns the hop at the given depth.
func (a Addr) Hop(depth int) uint8 { return uint8(a >> (8 * depth)) }

// With returns a copy of a with the hop at the given depth set. That hop must be zero in a.
func (a Addr) With(depth int, hop uint8) Addr { return a | Addr(hop)<<(8*depth) }

// Tok is a token that matches a response to the effect that requested it. Gen identifies one wait of the operation, so
// that late and duplicate responses are ignored. Gen is never 0, and repeats only after 2^32-1 other waits.
type Tok struct {
	Addr Addr
	Gen  uint32
}

// EventKind is the type of an [Event].
type EventKind uint8

// The kinds of events. Every state machine must accept each kind in every state.
const (
	// EventStart begins an operation.
	EventStart EventKind = iota
	// EventReply carries a store's reply, which may be a region error.
	EventReply
	// EventLost reports that a request was written to the connection and got no response. A write may have been applied.
	EventLost
	// EventUnsent reports that a request was never written to the connection. A write was certainly not applied.
	EventUnsent
	// EventTimer reports that a timer has fired.
	EventTimer
	// EventTimestamp carries a timestamp from the [Oracle].
	EventTimestamp
	// EventPlaced carries PD's response: Regions or Stores for a [Query], Admin for an [AdminRequest].
	EventPlaced
	// EventRefused reports that a request to PD has failed. Cause has the reason.
	EventRefused
	// EventProbed carries the result of a liveness probe. Cause is CauseNone if the store is alive.
	EventProbed
	// EventCancel reports that the caller has stopped waiting for the operation. It is delivered at most once.
	EventCancel
	// EventAsk delivers a lookup to a table: a state machine that owns shared state, such as the region cache.
	EventAsk
	// EventTell completes a lookup. Either the table's published view now has the requested entry, or Cause has the error.
	EventTell
	// EventLearn delivers a [Fact] that updates a table, such as the region cache.
	EventLearn
	// EventSweep starts a table's periodic maintenance. Marks has the access bits of the cached regions.
	EventSweep
	eventKinds
)

// EventKinds is the number of event kinds, for tables and transition tests.
const EventKinds = int(eventKinds)

// Event is the input of a state machine's Step. Only the fields that belong to Kind are set. Now is always set, because
// state machines have no other clock.
type Event struct {
	Kind EventKind
	// Collected is set in the response of a [SafePointSource]. See that interface for its meaning.
	Collected bool
	// EndOfStream marks the empty reply that follows the last reply of a [Stream].
	EndOfStream bool
	// Connecting marks a probe that has timed out while its connection was still being set up. The connection attempt goes
	// on for up to [ConnectLimit], so a later probe may succeed.
	Connecting bool
	// Withdrawn marks an [EventCancel] that has kept the request with the token Tok from being sent.
	Withdrawn bool
	// KeyspaceGroup is the keyspace group of PD's timestamp service that allocated TS, or 0 without that service.
	KeyspaceGroup uint32
	Tok           Tok
	Now           Instant
	TS            Timestamp
	// Reply is valid only during Step. Lease, if set, is released after Step.
	Reply Reply
	Lease Lease
	Cause Cause
	// Regions and Stores are immutable and may be kept.
	Regions []Region
	Stores  []Store
	// Buckets has one immutable entry for each of Regions, if the query requested buckets. An entry is nil if PD has no
	// buckets for the region.
	Buckets []*Buckets
	Admin   *AdminReply
	Ask     *Ask
	Fact    *Fact
	Marks   []uint64
}

// Lease returns a reply's memory to its owner.
type Lease interface{ Release() }

// Sink receives events. Post may be called from any goroutine, keeps a copy of
// the event, and never blocks on the operation that receives it.
type Sink interface{ Post(Event) }

// Waiter identifies a waiting operation and the token of its wait. It is a value type, so that state machines that hold
// waiters can be copied and compared.
type Waiter struct {
	Op  uint64
	Tok Tok
}

// AskKind is the type of an [Ask].
type AskKind uint8

// The types of lookups.
const (
	// AskRegion looks up the region that contains Key, which is in PD's key space.
	AskRegion AskKind = iota
	// AskRegionByEnd looks up the region that contains the keys just below Key. An empty Key selects the last region.
	AskRegionByEnd
	// AskStore looks up the metadata of Store.
	AskStore
	// AskSafePoint requests a fresh safe point: the request to PD must be sent after this lookup. If that request fails,
	// the table reports the error and does not retry.
	AskSafePoint
	// AskStoreAgain reloads the metadata of Store from PD.
	AskStoreAgain
	// AskValue is a custom lookup, described by Value. It is routed to the table that handles Value's type.
	AskValue
	// AskStoreBack requests a notification when Store responds again. No notification is sent after Deadline.
	AskStoreBack
)

// Ask is a lookup in a table, which is a state machine that owns shared state such as the region cache.
//
// Until is the end of the range that the caller needs next, so that one PD request can load all its regions. A nil
// Until requests one region; an empty, non-nil Until is unbounded. Newer, if set, is a region version that has failed,
// and only a newer version satisfies the lookup.
type Ask struct {
	Kind   AskKind
	Key    []byte
	Until  []byte
	Newer  RegionVersion
	Store  StoreID
	Waiter Waiter
	// Deadline is the time at which the caller stops waiting.
	Deadline Instant
	// Value is the argument of AskValue: a pointer to a type that the table's package declares. It is immutable once sent.
	Value any `fp:"-"`
	// Keys, if set, are the only keys between Key and Until whose regions the caller needs next. They are immutable once
	// sent.
	Keys [][]byte `fp:"shared"`
}

// FactKind is the type of a [Fact].
type FactKind uint8

// The types of updates that operations and adapters report.
const (
	// FactLeader reports that Peer is the leader of Region, according to a NotLeader hint or a served request.
	FactLeader FactKind = iota
	// FactEpoch reports an EpochNotMatch from Store: Regions have replaced Region. Their peers on Store are assumed to be
	// the leaders.
	FactEpoch
	// FactRegionGone reports that Peer did not know Region. The region has changed and must be reloaded from PD.
	FactRegionGone
	// FactStoreFailed reports that a request to Store ended as Lost or Unsent.
	FactStoreFailed
	// FactStoreAlive reports that Store responded to a request. If Peer is set, that peer served Region.
	FactStoreAlive
	// FactStoreMismatch reports that a different store responds at the address of Store.
	FactStoreMismatch
	// FactStoreBusy reports Store's estimate, Wait, of how long a new request would be queued.
	FactStoreBusy
	// FactTxn reports that the transaction StartTS was committed at CommitTS, or rolled back if CommitTS is 0. Only final
	// statuses are reported.
	FactTxn
	// FactTimestamp reports that the oracle has allocated the timestamp CommitTS.
	FactTimestamp
	// FactStoreScore reports Store's slow score. Score ranges from 1 (healthy) to 100 (TiKV: health_controller,
	// slow_score).
	FactStoreScore
	// FactUnserved reports that Peer did not serve a request for Region: the request timed out, the store was busy, or the
	// peer is not the leader.
	FactUnserved
	// FactLocksLeft reports leftover locks, Left, that reads have met. Their transaction StartTS has finished, with
	// CommitTS as in FactTxn, unless Left.ExpiredAt is set.
	FactLocksLeft
	// FactValue is a custom update, described by Value. It is routed to the table that handles Value's type.
	FactValue
	// FactSilent reports that Peer did not serve a read of Region that another peer can also serve. Store is the peer's
	// store if the store did not respond at all, and 0 otherwise.
	FactSilent
	factKinds
)

// FactKinds is the number of fact kinds.
const FactKinds = int(factKinds)

// Fact is an update for a table, which is a state machine that owns shared state such as the region cache. It is
// immutable once sent.
type Fact struct {
	Kind FactKind
	// Region is the region that the update applies to. Key is a key of that region in PD's key space, by which the region
	// cache finds its entry.
	Region  RegionVersion
	Key     []byte
	Peer    Peer
	Regions []Region
	Store   StoreID
	// Via is the proxy store that forwarded the request to Store, or 0 if the request was sent directly.
	Via StoreID
	// FailEpoch is the store's failure epoch at the time the request was sent. It ensures that one store failure is
	// counted only once.
	FailEpoch uint32
	Wait      time.Duration
	StartTS   Timestamp
	CommitTS  Timestamp
	Score     uint8
	// TimedOut means that the request of a FactStoreFailed got no response in time, on a connection that still works.
	TimedOut bool
	// KeepsSilent means that the request of a FactStoreAlive does not show that replica reads are in time again.
	KeepsSilent bool
	Left        *LeftLocks
	// Value is the argument of FactValue: a pointer to a type that the table's package declares.
	Value any
}

// LeftLocks lists a transaction's leftover locks that are to be resolved. It is immutable once sent.
type LeftLocks struct {
	// Keys are sorted and distinct.
	Keys [][]byte
	// ByRegion resolves all locks of the transaction in the regions of Keys, not only the locks on Keys.
	ByRegion   bool
	IsTxnFile  bool
	Attributes Attributes
	// ExpiredAt is non-zero if the transaction's outcome must be determined first. The transaction then uses async commit,
	// Keys holds only its primary, and the primary lock had expired at this timestamp.
	ExpiredAt Timestamp
}
