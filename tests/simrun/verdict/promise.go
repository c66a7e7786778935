package verdict

// Promise is a sentence that no run may break. It is a quotation, and a test finds each one in its source.
type Promise string

// Liveness is the only rule of progress that holds for every scenario. docs/internals/simulator.md states the bound.
const Liveness Promise = "Once the last fault has ended, calls succeed again and every task finishes within a " +
	"generous bound"

// Documented stands for the comment of the call that a violation names. docs/internals/simulator.md states it.
const Documented Promise = "each call has the result that its comment states"

// The safety invariants of the protocol, from the comment of package monitor.
const (
	SingleCommitTS      Promise = "all its keys have the same commit timestamp"
	FinalOutcome        Promise = "it is never both committed and rolled back"
	TimestampOrder      Promise = "commit_ts is above start_ts and for_update_ts"
	StableReads         Promise = "no later commit changes what a read at a timestamp has returned"
	SafeRollback        Promise = "no client rolls back a transaction that may be committed"
	SinglePrimary       Promise = "all requests of a transaction name the same primary key"
	ResolvedByPrimary   Promise = "a resolver gives a lock the outcome of its primary"
	LockTTL             Promise = "a transaction is not rolled back as expired before its TTL has passed"
	FlushOrder          Promise = "the generations of a pipelined transaction never decrease"
	SafePointOrder      Promise = "safe points never decrease, and the GC safe point passes neither"
	AllocatedTimestamps Promise = "no request has a timestamp that PD has not allocated yet"
	ValidRequests       Promise = "no request can crash a store, or has a key outside its region"
)

// The guarantees of reads and transactions, from docs/guarantees.md.
const (
	SnapshotIsolation Promise = "Transactions have snapshot isolation"
	Snapshots         Promise = "They see all writes of a transaction or none"
	FreshReads        Promise = "see every commit that was acknowledged to any client before they began"
	OwnWrites         Promise = "A transaction reads the snapshot at its start timestamp, plus its own writes"
	OldSnapshots      Promise = "A read returns correct data, or ErrTooOld once GC has passed its timestamp"
	Atomicity         Promise = "All writes of a transaction take effect at one timestamp, or none does"
	NoLostUpdates     Promise = "If two concurrent transactions write the same key, only one commits"
	UniqueInserts     Promise = "If several transactions Insert the same key, one commits"
	TrueOutcomes      Promise = "It reports a true outcome: committed, aborted, or unknown"
	NoQuorum          Promise = "If the write finally fails, the error is ErrUnavailable, not ErrRejected"
	ResolveOutcome    Promise = "ResolveOutcome returns what the commit would have returned"
	GCNotice          Promise = "they publish a safe point, and wait for longer than that before stores drop versions"
	Serializable      Promise = "Everything that the transaction has read is still true at its commit"
	Locks             Promise = "No other transaction changes a locked key"
	Batches           Promise = "Each call is isolated, and has its own result"
	Loads             Promise = "A transaction of any size is atomic"
	ReplicaReads      Promise = "They return the same data as the leader"
	RawKeys           Promise = "Reads and writes of one key are linearizable"
	Keyspaces         Promise = "Clients of different keyspaces never see each other's data"
	GC                Promise = "GC keeps every version that its life time or a barrier protects"
	OutsideRange      Promise = "Committed writes outside the range stay"
	Flashback         Promise = "If nothing else writes or locks the range, it gets its old values back, or the job fails"
	Watches           Promise = "Each change arrives once, in commit order"
	Tables            Promise = "Each ready index matches the records exactly"
	Feeds             Promise = "The writes of a feed's transaction take effect once, across restarts"
	Dumps             Promise = "A dump of transactional keys is a snapshot, and a load restores it byte for byte"
)

// Sentences of other pages, and of the comments of exported names.
const (
	Retries          Promise = "the client retries the request until the context's deadline"
	Deadlines        Promise = "To limit how long a call takes, including all its retries, give its context a deadline"
	DefaultTimeout   Promise = "Without a deadline, a call gets the default timeout"
	FutureReads      Promise = "They return ErrMisuse if it is not a valid timestamp or PD has not reached it yet"
	StoreLimit       Promise = "WithStoreLimit limits the requests that the client has in flight to each store"
	Exempt           Promise = "Some requests neither wait nor count against the limit"
	PrimaryFirst     Promise = "A commit sends the prewrite of its primary key before its other prewrites"
	Admission        Promise = "It is never called for these requests: - those that commit, roll back or keep alive"
	RawOrder         Promise = "each put, delete and swap takes effect at most once, between its call and its return"
	DirectOutcomes   Promise = "The outcome of an error is NotApplied if no attempt can have changed data"
	LocksResolved    Promise = "Reads and writes resolve the locks that they encounter"
	ServeGC          Promise = "ServeGC runs rounds of Admin.GC until ctx ends or the client is closed"
	GCResolvesLocks  Promise = "GC resolves the locks of older transactions"
	DeleteRange      Promise = "DeleteRange destroys all MVCC versions and locks in a range"
	NewReplica       Promise = "a region gets a new replica, while none suits the option of a replica read"
	RemovedStore     Promise = "closes its connections and drops it from db.Health() within ten minutes"
	IdleProbes       Promise = "probes it every second while calls need it; otherwise backs off to once a minute"
	DisabledKeyspace Promise = "While the keyspace is not enabled"
	WatchOutages     Promise = "Splits, merges, new leaders and outages only delay a watch"
	WatchMoves       Promise = "Once a watch has caught up, it lags by at most TiKV's cdc.min-ts-interval plus 10 s"
	Follow           Promise = "After each batch whose Through is not 0, the copy equals a scan at Through"
	WaitForChange    Promise = "waits until a store reports a change in r with a commit timestamp above after"
	Fencing          Promise = "commits only at a timestamp at which its lease is live"
	Tokens           Promise = "Each holder of a key has a greater Lease.Token than all earlier holders"
	HolderCancelled  Promise = "A holder's context ends before a successor acquires the lease"
	HealthyHolder    Promise = "If each renewal takes less than a quarter of the TTL, the holder keeps its lease"
	ElectionsEnd     Promise = "some candidate leads within a few TTLs"
	LeaseWarnings    Promise = "gets a warning at each loss, and at least once a minute while a campaign fails"
)

// The rules for combinations of options and calls, from the comment of package pairs.
const (
	Refusals      Promise = "A call is ErrMisuse exactly if it matches one of the rules"
	OptionsApply  Promise = "Requests carry their transaction's options"
	ErrorKey      Promise = "Error.Key is a key of the call"
	RetryLocks    Promise = "A retry begins with the locks that the manual names"
	NothingLeft   Promise = "No lock or GC barrier is left"
	ReadersPass   Promise = "On a calm cluster, no transaction blocks a reader for more than seconds"
	HealthyErrors Promise = "On a healthy cluster a call fails only because of another transaction"
)
