package tikvx

import (
	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// What a program holds.
type (
	// Client is one program's access to one cluster. It shares nothing with other clients.
	// Safe for concurrent use.
	//
	// Without keyspaces TiKV keeps transactional and raw keys in one space without telling
	// them apart, and either kind destroys the other. A client therefore serves one of the
	// two: its first use decides, and the other kind is [ErrMisuse] from then on. A client
	// with [WithKeyspace] serves both.
	//
	// Methods:
	//
	//   - [app.Client.AbortTxn] ends a transaction that may still be committed, as one whose
	//     process hangs while it holds locks, or whose outcome has to be known now.
	//   - [app.Client.Admin] returns the administration of the client's cluster.
	//   - [app.Client.Begin] starts a transaction at the present timestamp.
	//   - [app.Client.CachedRegions] returns the first regions that the client knows, n at
	//     most, in the order of their keys.
	//   - [app.Client.Close] refuses new calls with ErrClosed and waits for those that run,
	//     and for commits that have answered but still clean up behind themselves.
	//   - [app.Client.DeleteRange] removes all keys of a range, however many there are, in
	//     batches of some thousand keys.
	//   - [app.Client.FlightRecord] returns the events that WithFlightRecorder keeps, nothing
	//     without that option.
	//   - [app.Client.Health] returns what the client thinks of its cluster now.
	//   - [app.Client.Ping] reports whether the cluster can be reached: PD gives timestamps
	//     and names the stores, and one of these says that it is well.
	//   - [app.Client.Raw] returns a view of the raw keys.
	//   - [app.Client.ResolveOutcome] asks the cluster what became of a transaction whose
	//     commit ended as Unknown.
	//   - [app.Client.Snapshot] returns a snapshot at the current timestamp, which it requests
	//     from PD.
	//   - [app.Client.SnapshotAt] returns the snapshot at ts.
	//   - [app.Client.StaleTimestamp] returns the newest timestamp at which all replicas can
	//     currently serve a StaleRead: the minimum of the stores' safe timestamps.
	//   - [app.Client.Timestamp] returns a timestamp of PD's oracle: not smaller than those of
	//     all commits that were answered before, and smaller than those of all that begin
	//     later.
	//   - [app.Client.TimestampBefore] returns a timestamp that is d in the past, for a
	//     StaleRead.
	//   - [app.Client.Update] runs fn in a transaction and commits it.
	//   - [app.Client.Usage] returns what the client holds now.
	//   - [app.Client.View] calls fn with a snapshot at the current timestamp and returns fn's
	//     error unchanged.
	Client = app.Client
	// Txn is a transaction: it reads at its start timestamp, keeps its writes in memory, and
	// finds conflicts when it commits. It reads its own writes. Keys can be locked before: see
	// [app.Txn.Lock].
	//
	// Reads may run beside each other in several goroutines. A write, a savepoint or the end
	// of the transaction beside anything else is [ErrConcurrentUse].
	//
	// Methods:
	//
	//   - [app.Txn.AssertAbsent] states that a key has no value before the transaction takes
	//     effect; see Txn.AssertExists.
	//   - [app.Txn.AssertExists] states that a key has a value before the transaction takes
	//     effect, whether the transaction writes the key or not.
	//   - [app.Txn.BatchGet] returns the values of many keys as the transaction sees them.
	//   - [app.Txn.BatchGetForUpdate] locks keys and returns the newest values of those that
	//     exist, or what the transaction itself has written there.
	//   - [app.Txn.Commit] commits the transaction and ends it, whatever it returns.
	//   - [app.Txn.Delete] removes a key when the transaction commits, whether it is there or
	//     not.
	//   - [app.Txn.DeleteRange] removes the keys of a range when the transaction commits:
	//     those that it sees now, its own writes among them.
	//   - [app.Txn.Flush] blocks until all writes of a Pipelined transaction so far are on the
	//     stores.
	//   - [app.Txn.Get] returns the value of a key as the transaction sees it, ErrNotFound
	//     when it is absent.
	//   - [app.Txn.GetForUpdate] locks a key and returns its newest value, ErrNotFound if it
	//     is absent, or what the transaction itself has written there.
	//   - [app.Txn.ID] returns the name of the transaction, under which any process can ask
	//     for its outcome once it has been committed: see Client.ResolveOutcome.
	//   - [app.Txn.Insert] sets a key that must be absent.
	//   - [app.Txn.Iterator] returns an iterator over the pairs that Txn.Scan yields for the
	//     same arguments; see Snapshot.Iterator.
	//   - [app.Txn.Len] returns the number of keys that the transaction has written or
	//     deleted.
	//   - [app.Txn.Lock] locks keys until the transaction ends, and waits for other
	//     transactions that hold them.
	//   - [app.Txn.Put] sets a key when the transaction commits.
	//   - [app.Txn.Rollback] ends the transaction without committing it.
	//   - [app.Txn.Savepoint] returns the present moment of the transaction.
	//   - [app.Txn.Scan] reads a range as the transaction sees it; see Snapshot.Scan.
	//   - [app.Txn.Size] returns the bytes of these keys and their values, which Limits
	//     bounds; see Txn.Len.
	//   - [app.Txn.StartTS] returns the timestamp at which the transaction began.
	//   - [app.Txn.Statement] runs fn as one step of a Pessimistic transaction, with fair
	//     locking: the store gives a key to the transaction that waits for it there, and no
	//     other one can take it in between.
	Txn = app.Txn
	// Savepoint is a moment of a transaction to which its writes can be rolled back.
	//
	// Methods:
	//
	//   - [app.Savepoint.Rollback] undoes every write since the savepoint, and every savepoint
	//     taken since.
	Savepoint = app.Savepoint
	// Snapshot is a read-only view of the cluster's transactional data at one timestamp. It
	// stays readable until the GC safe point passes that timestamp. A Snapshot is immutable
	// and safe for concurrent use.
	//
	// Methods:
	//
	//   - [app.Snapshot.BatchGet] returns the values of several keys.
	//   - [app.Snapshot.BatchGetVersions] returns the values of several keys with their commit
	//     timestamps, in key order and without duplicates.
	//   - [app.Snapshot.Get] returns the value of a key, or ErrNotFound if the key does not
	//     exist.
	//   - [app.Snapshot.GetVersion] returns the value of a key with its commit timestamp, or
	//     ErrNotFound if the key does not exist.
	//   - [app.Snapshot.Hold] sets a GC barrier at the snapshot's timestamp, so that the
	//     snapshot stays readable until Hold.Release is called or the client is closed.
	//   - [app.Snapshot.Iterator] returns an iterator over the pairs that Snapshot.Scan yields
	//     for the same arguments.
	//   - [app.Snapshot.Scan] returns a sequence of the pairs in a range, in key order.
	//   - [app.Snapshot.ScanVersions] is like Snapshot.Scan, but also yields commit
	//     timestamps.
	//   - [app.Snapshot.TS] returns the snapshot's timestamp.
	//   - [app.Snapshot.With] returns a snapshot at the same timestamp with additional
	//     options.
	Snapshot = app.Snapshot
	// Raw is a view of the raw keys of a cluster: single keys without transactions. A key is
	// read back as soon as its write was answered; writes of several keys are not atomic.
	// Immutable; safe for concurrent use.
	//
	// [OutcomeOf] returns what became of a write that failed: [Applied], [NotApplied] or
	// [Unknown]. What a view promises beyond that depends on [Atomic]:
	//
	//   - A plain view sends writes whose answer was lost again until the deadline, so
	//     that few of them end as Unknown. Such a write can take effect more than once,
	//     the last time after later writes of the key, which it then undoes, those of the
	//     same client included. Use it for keys that are written once, or always with the
	//     same value.
	//   - A view with Atomic is linearizable: each put, deletion and swap of a key takes
	//     effect once at most, between its call and its return, or, if it is Unknown, at
	//     any time from its call on. A write that may be applied is not sent again, and is
	//     Unknown unless its answer comes. This holds among the writes of such views; plain
	//     ones and range deletions of the same keys break it.
	//
	// Methods:
	//
	//   - [app.Raw.BatchDelete] removes many keys, whether they are there or not.
	//   - [app.Raw.BatchGet] returns the values of many keys.
	//   - [app.Raw.BatchPut] sets many keys, each with the life that its pair says.
	//   - [app.Raw.Checksum] adds up the pairs of a range, which stay where they are: two
	//     ranges with the same pairs have the same sum, however they are cut into regions.
	//   - [app.Raw.CompareAndDelete] removes a key if its value is old; otherwise as
	//     Raw.CompareAndSwap.
	//   - [app.Raw.CompareAndSwap] sets a key if its value is old; an empty old is the empty
	//     value, not an absent key.
	//   - [app.Raw.Coprocessor] runs a plug-in of the stores on the raw keys of a range, in
	//     one region after the other, and yields what it returns in each.
	//   - [app.Raw.Delete] removes a key, whether it is there or not.
	//   - [app.Raw.DeleteRange] removes all keys from start on and before end; an empty start
	//     is the first key, an empty end means no upper bound.
	//   - [app.Raw.Get] returns the value of a key, ErrNotFound when it is absent.
	//   - [app.Raw.Iterator] returns an iterator over the pairs that Raw.Scan yields for the
	//     same arguments; see Snapshot.Iterator.
	//   - [app.Raw.Put] sets a key.
	//   - [app.Raw.PutIfAbsent] sets a key if it is absent; otherwise as Raw.CompareAndSwap.
	//   - [app.Raw.Scan] reads a range page by page, in key order, while the loop over it goes
	//     on; with no option it reads everything.
	//   - [app.Raw.ScanRanges] reads several ranges in the given order, each as Raw.Scan does.
	//   - [app.Raw.TTL] returns how long a key has yet to live, 0 when that is for ever,
	//     ErrNotFound when the key is absent.
	//   - [app.Raw.With] returns a view that differs in the given options.
	Raw = app.Raw
	// Iterator iterates over the pairs of a range, for code that cannot use a range loop over
	// Scan, such as code that merges several ranges or implements its own iterator interface.
	// It returns the same pairs as Scan, and reads a page only when Next needs it.
	//
	//	it := snapshot.Iterator(ctx, tikvx.Prefix(prefix))
	//	defer it.Close()
	//	for it.Next() {
	//		use(it.Key(), it.Value())
	//	}
	//	return it.Err()
	//
	// Hooks see each page as a separate call. Between calls an iterator holds only memory: no
	// goroutine, request or lock. An iterator that is dropped without Close is therefore
	// simply garbage-collected. It is not safe for concurrent use. The zero Iterator is
	// exhausted.
	//
	// Methods:
	//
	//   - [app.Iterator.Close] ends the iteration and releases its memory.
	//   - [app.Iterator.Err] returns the error that ended the iteration, or nil.
	//   - [app.Iterator.Key] returns the key of the current pair.
	//   - [app.Iterator.Next] advances to the next pair.
	//   - [app.Iterator.Value] returns the value of the current pair, or nil with KeysOnly.
	Iterator = app.Iterator
)

// What calls return.
type (
	// KV is a key with its value.
	//
	//	type KV struct {
	//		Key, Value []byte
	//		// TTL is the time to live of a pair that Raw.BatchPut writes, rounded up to seconds; 0 means that the pair never
	//		// expires. Reads leave it 0: see Raw.TTL.
	//		TTL time.Duration
	//	}
	KV = app.KV
	// Version is a value with its commit timestamp, TS. Only [app.Admin.Versions] sets StartTS
	// and Deleted: StartTS is the start timestamp of the transaction that wrote the version,
	// and Deleted reports whether it deleted the key.
	//
	//	type Version struct {
	//		Key, Value []byte
	//		TS         ports.Timestamp
	//		StartTS    ports.Timestamp
	//		Deleted    bool
	//	}
	Version = app.Version
	// KeyRange is the keys from Start on and before End. An empty Start is the first key, an
	// empty End means no upper bound.
	//
	//	type KeyRange struct {
	//		Start, End []byte
	//	}
	//
	// Methods:
	//
	//   - [ports.KeyRange.Contains] reports whether key lies in the range.
	//   - [ports.KeyRange.Empty] reports whether no key can lie in the range.
	//   - [ports.KeyRange.Overlaps] reports whether some key can be in both ranges.
	KeyRange = app.KeyRange
	// RangeReport says how far a job over a range has come. After an error, the same call on
	// each range of Rest goes on.
	//
	//	type RangeReport struct {
	//		// Regions is the number of regions in which the job is done; a region that was split
	//		// or merged meanwhile may count more than once. Items is the number of keys on which
	//		// the job has surely taken effect.
	//		Regions, Items int
	//		// Rest is what is left to do: nil exactly when the job is done.
	//		Rest []KeyRange
	//	}
	RangeReport = app.RangeReport
	// Admin has the calls that look after a cluster, and that no application needs for its
	// data. It is part of its client, and as safe for concurrent use.
	//
	// Methods:
	//
	//   - [app.Admin.Buckets] returns the buckets that have keys of a range, in the order of
	//     their keys, for a range loop.
	//   - [app.Admin.CancelFlashback] opens a range that a flashback has closed, and gives the
	//     flashback up.
	//   - [app.Admin.ClusterID] returns the number that PD gave the cluster when it began, 0
	//     if the ports of the client do not know it.
	//   - [app.Admin.CreateKeyspace] makes a keyspace, which is enabled.
	//   - [app.Admin.DeleteBarrier] removes a barrier.
	//   - [app.Admin.DeleteRange] deletes all versions of the keys of a range, and their
	//     locks, region by region.
	//   - [app.Admin.DestroyRange] removes a range from the disks of all stores at once,
	//     without Raft.
	//   - [app.Admin.EndFlashback] opens regions of a finished flashback that are closed all
	//     the same: reads and writes there fail because of a flashback in progress.
	//   - [app.Admin.EstimateGarbage] estimates how many old versions the stores have in a
	//     range that no snapshot of the last keep needs, whether a collection has passed them
	//     already or not.
	//   - [app.Admin.ExternalTimestamp] returns the cluster's external timestamp, 0 if it was
	//     never set.
	//   - [app.Admin.Flashback] gives the keys of a range back the values that they had at a
	//     timestamp, however many there are: as after a program has overwritten them by
	//     mistake.
	//   - [app.Admin.ForEachRegion] calls fn for each part of a range that lies in one region,
	//     several at a time (see Parallel), as for an export of all keys.
	//   - [app.Admin.GC] collects garbage once: it lets stores drop the versions that no
	//     snapshot of the last keep sees.
	//   - [app.Admin.GCState] returns how far garbage is collected, and who holds that back.
	//   - [app.Admin.Keyspaces] returns the keyspaces of the cluster, by ID, whatever their
	//     states.
	//   - [app.Admin.LockWaits] returns which transactions wait for locks of which others, all
	//     over the cluster.
	//   - [app.Admin.Locks] returns the locks in a range of transactions that began at maxTS
	//     or before, in the order of their keys, for a range loop.
	//   - [app.Admin.Raw] returns the administration with raw keys: the keys and ranges that
	//     its calls take, and the bounds of the regions that they return, are raw keys.
	//   - [app.Admin.Regions] returns the regions that have keys of a range, in the order of
	//     their keys, for a range loop.
	//   - [app.Admin.ResolveLocks] removes the locks that dead clients have left in a range,
	//     of transactions that began at maxTS or before: committed ones take effect, others
	//     are rolled back.
	//   - [app.Admin.ResumeFlashback] goes on with a flashback.
	//   - [app.Admin.ServeGC] collects garbage again and again until ctx ends or the client is
	//     closed.
	//   - [app.Admin.SetBarrier] makes a barrier, or replaces the one that has its name.
	//   - [app.Admin.SetExternalTimestamp] raises the external timestamp, or leaves it if it
	//     is ts already.
	//   - [app.Admin.SetKeyspaceState] changes the state of a keyspace.
	//   - [app.Admin.SplitRegions] splits regions such that one begins at each of the keys,
	//     and returns these in the order of the keys.
	//   - [app.Admin.Stores] returns the stores of the cluster, without those that were
	//     removed for good, how full their disks are, and when PD heard of them last: a store
	//     that has failed keeps its state.
	//   - [app.Admin.Versions] returns the versions of a key that the stores still have, the
	//     newest first: when each was committed, and whether it deleted the key.
	Admin = app.Admin
	// Region is a part of the keys that one Raft group keeps. Range has its bounds as
	// [app.Admin.Regions] returns them: in the keys of users.
	//
	//	type Region struct {
	//		RegionVersion
	//		Range KeyRange
	//		Peers []Peer
	//		// Leader is the leading peer as far as the source knows, 0 when unknown.
	//		Leader PeerID
	//		// Down lists peers that PD reports as down.
	//		Down []PeerID
	//	}
	//
	// Methods:
	//
	//   - [ports.Region.Peer] returns the peer with the given id, false when the region has
	//     none.
	//   - [ports.Region.PeerOn] returns the peer on the given store, false when the region has
	//     none.
	Region = app.Region
	// Bucket is a part of a region.
	//
	//	type Bucket struct {
	//		Region Region
	//		// Range has the keys of the bucket, which all lie in the region.
	//		Range KeyRange
	//	}
	Bucket = app.Bucket
	// Store is a TiKV server, as PD knows it.
	//
	//	type Store struct {
	//		ID      StoreID
	//		Address string
	//		State   StoreState
	//		Labels  []Label
	//		// Space is that on the disk of the store. It is zero in answers to a Query; see AdminStoreSpace.
	//		Space Space
	//		// LastHeartbeat is when PD heard of the store last, 0 if it does not know; an answer to a Query does not tell it
	//		// either. Stores report every 10 seconds: one that has been silent for a minute is down, or cannot reach PD.
	//		LastHeartbeat Timestamp
	//	}
	Store = app.Store
	// Lock is a lock that a transaction has left on a key, dead or alive.
	//
	//	type Lock struct {
	//		Key     []byte
	//		Primary []byte
	//		StartTS Timestamp
	//		// TTL is the life of the lock in milliseconds after StartTS.
	//		TTL uint64
	//		// TxnSize is the number of keys that the transaction locked in the region.
	//		TxnSize        uint64
	//		Kind           LockKind
	//		ForUpdateTS    Timestamp
	//		UseAsyncCommit bool
	//		MinCommitTS    Timestamp
	//		Secondaries    [][]byte
	//		// DurationToLastUpdate is the age of the lock's last update in ms, 0 unknown.
	//		DurationToLastUpdate uint64
	//		IsTxnFile            bool
	//		// Shared lists the members when the lock is a set of shared locks; the
	//		// fields of the wrapper itself are then without meaning.
	//		Shared []Lock
	//	}
	//
	// Methods:
	//
	//   - [ports.Lock.Clone] returns a copy of the lock that shares no memory with it.
	//   - [ports.Lock.Pessimistic] reports whether the lock was taken before prewrite.
	Lock = app.Lock
	// DestroyOption shapes [app.Admin.DestroyRange].
	DestroyOption = app.DestroyOption
	// FlashbackJob is what is needed to go on with a flashback, also in another process. It
	// can be stored as JSON.
	//
	//	type FlashbackJob struct {
	//		Range KeyRange
	//		// To is the timestamp whose data comes back. StartTS and CommitTS are those of the transaction that writes it.
	//		To, StartTS, CommitTS ports.Timestamp
	//		Phase                 FlashbackPhase
	//		// Rest is what is left of the phase.
	//		Rest []KeyRange
	//		// Late are regions that may have to be protected from requests of the job that stores execute late.
	//		Late []KeyRange `json:",omitempty"`
	//		// Unsure are regions that were open when they were to be finished, and whose data is still to be verified.
	//		Unsure []KeyRange `json:",omitempty"`
	//		// Keyspace is the name of the keyspace that the range is in, empty if there is none.
	//		Keyspace string `json:",omitempty"`
	//		// Cluster is the number of the cluster, see Admin.ClusterID, 0 if it is not known.
	//		Cluster uint64 `json:",omitempty"`
	//	}
	FlashbackJob = app.FlashbackJob
	// FlashbackPhase says how far a flashback has come.
	FlashbackPhase = app.FlashbackPhase
	// Keyspace is a share of the cluster's keys that one application has to itself; see
	// [WithKeyspace].
	//
	//	type Keyspace struct {
	//		ID    KeyspaceID
	//		Name  string
	//		State KeyspaceState
	//		OwnGC bool
	//	}
	Keyspace = app.Keyspace
	// KeyspaceState is what may be done with a keyspace.
	//
	// Methods:
	//
	//   - [ports.KeyspaceState.String] returns the name that PD has for the state, in small
	//     letters.
	KeyspaceState = app.KeyspaceState
	// SplitOption shapes [app.Admin.SplitRegions].
	SplitOption = app.SplitOption
	// GCReport says what a garbage collection has done.
	//
	//	type GCReport struct {
	//		// SafePoint is the new safe point: stores drop the versions that no snapshot at it or later sees.
	//		SafePoint ports.Timestamp
	//		// BlockedBy describes what kept the safe point from getting further, as the barrier of a backup. Empty if nothing
	//		// did.
	//		BlockedBy string
	//		// Locks is the number of locks that were met and resolved.
	//		Locks int
	//	}
	GCReport = app.GCReport
	// Garbage is an estimate of what garbage collection can reclaim; see
	// [app.Admin.EstimateGarbage].
	//
	//	type Garbage struct {
	//		// Keys is the number of keys that exist, Sampled that of those whose versions were read.
	//		Keys, Sampled int64
	//		// Versions is the number of old versions that no snapshot needs. Bytes is the size of their keys and values, for
	//		// one replica and without compression.
	//		Versions, Bytes int64
	//	}
	Garbage = app.Garbage
	// GCState says how far the garbage of a cluster is collected.
	//
	//	type GCState struct {
	//		// Snapshots at TxnSafePoint and later can be read. Stores drop what no snapshot at SafePoint or later sees.
	//		TxnSafePoint, SafePoint ports.Timestamp
	//		// Barriers keep both from passing them. Expired ones have no TTL.
	//		Barriers []Barrier
	//	}
	GCState = app.GCState
	// GCPhase is a part of a garbage collection.
	//
	// Methods:
	//
	//   - [app.GCPhase.String] returns what a collection does in the phase.
	GCPhase = app.GCPhase
	// GCProgress is how far a collection has come.
	//
	//	type GCProgress struct {
	//		Phase GCPhase
	//		// Wait is how long the phase takes, 0 if that is not known.
	//		Wait time.Duration
	//		// Regions is the number of regions whose locks are resolved.
	//		Regions int
	//		// Report is what the collection will have done when it ends here. SafePoint is the one that it will get to.
	//		Report GCReport
	//	}
	GCProgress = app.GCProgress
	// Hold is a GC barrier that keeps a snapshot readable: garbage collection cannot pass the
	// snapshot's timestamp. Safe for concurrent use.
	//
	// Methods:
	//
	//   - [app.Hold.Lost] returns a channel that is closed if the snapshot loses its
	//     protection before Release: PD was unresponsive for minutes, or the client was
	//     closed.
	//   - [app.Hold.Release] allows garbage collection to pass the snapshot.
	Hold = app.Hold
	// Barrier keeps the garbage collector from passing TS until TTL is over.
	//
	//	type Barrier struct {
	//		Name string
	//		TS   Timestamp
	//		TTL  time.Duration
	//	}
	Barrier = app.Barrier
	// Checksum says what raw pairs add up to.
	//
	//	type Checksum struct {
	//		// XOR is the exclusive or of the CRC-64 (ECMA) of all pairs, each of a key and the value behind it.
	//		XOR uint64
	//		// Pairs is the number of pairs, and Bytes the length of all keys and values.
	//		Pairs, Bytes uint64
	//	}
	Checksum = app.Checksum
	// Pairs is the result of a batch read, in key order and without duplicates. Keys that do
	// not exist have no pair. The caller owns the pairs. They share memory, so an application
	// that keeps only a few of many values should copy them.
	//
	// Methods:
	//
	//   - [app.Pairs.Get] returns the value of key, or ErrNotFound if p has no pair for it.
	Pairs = app.Pairs
	// Timestamp is a timestamp of PD's oracle: milliseconds of wall time shifted left by 18
	// bits, plus a logical counter in the low 18 bits. 0 means none.
	//
	// Methods:
	//
	//   - [ports.Timestamp.Logical] returns the counter within the millisecond.
	//   - [ports.Timestamp.Physical] returns the milliseconds since the Unix epoch.
	//   - [ports.Timestamp.Readable] reports whether a snapshot may be read at t: TiKV
	//     reserves the timestamps between MaxInt64 and MaxTimestamp.
	//   - [ports.Timestamp.Time] returns the moment of PD's clock at which a timestamp was
	//     given out, to the millisecond.
	Timestamp = ports.Timestamp
	// Commit describes a commit that has succeeded.
	//
	//	type Commit struct {
	//		// TS is the commit timestamp, 0 when there was nothing to commit.
	//		TS ports.Timestamp
	//		// Mode is how it was committed.
	//		Mode CommitMode
	//	}
	Commit = app.Commit
	// Locked is what a call of [app.Txn.Lock] has seen.
	//
	//	type Locked struct {
	//		// TS is the timestamp of the versions that were locked.
	//		TS ports.Timestamp
	//		// Pairs are the keys that exist, with ReturnValues or CheckExistence; nil otherwise.
	//		// What the transaction has written itself is not among them.
	//		Pairs Pairs
	//	}
	Locked = app.Locked
	// LockOption says how keys are locked.
	LockOption = app.LockOption
	// Wait records that one transaction waits for another transaction's lock on Key. Both are
	// identified by their start timestamps.
	//
	//	type Wait struct {
	//		Waiter, Holder ports.Timestamp
	//		Key            []byte
	//	}
	Wait = app.Wait
	// CommitMode is how a transaction was committed.
	CommitMode = app.CommitMode
	// TxnID names a transaction for the whole cluster, also after its process has ended.
	//
	//	type TxnID struct {
	//		StartTS ports.Timestamp
	//		// Primary is the key that decides whether the transaction is committed.
	//		Primary []byte
	//		// Keyspace is the name of the keyspace that the transaction is in, empty if its client has none. Only clients of
	//		// this keyspace can ask for the outcome.
	//		Keyspace string
	//	}
	//
	// Methods:
	//
	//   - [app.TxnID.String] returns the ID as text for logs and files: the timestamp, the key
	//     in hex, and the keyspace if there is one.
	TxnID = app.TxnID
	// Swap is the result of a compare-and-swap that was answered.
	//
	//	type Swap struct {
	//		// Swapped says that the comparison held and the write took effect.
	//		Swapped bool
	//		// Previous is the value that the key had before the call, nil when it was absent.
	//		Previous []byte
	//	}
	Swap = app.Swap
	// Outcome says whether a write took effect.
	//
	// Methods:
	//
	//   - [app.Outcome.String] returns "unknown", "committed" or "aborted", also for raw
	//     writes.
	Outcome = app.Outcome
	// Error is the error type of all calls, except that a missing key is reported as a bare
	// [ErrNotFound]. Only the fields that apply to its code are set. Immutable.
	//
	//	type Error struct {
	//		Code Code
	//		// Op names the call that failed, such as "commit" or "raw put".
	//		Op string
	//		// Outcome says whether the write took effect. It is Aborted (NotApplied) for calls that write nothing. See
	//		// OutcomeOf.
	//		Outcome Outcome
	//		// Text is a short description, without keys or values.
	//		Text string
	//
	//		// Argument names the offending argument for ErrMisuse and ErrTooLarge: "context", "key", "value", "range", "limit",
	//		// "timestamp", …
	//		Argument string
	//		// Size and Limit are set for ErrTooLarge, in bytes. Limit is 0 if TiKV enforced the limit without reporting it.
	//		Size, Limit int
	//
	//		// Key is the key on which a transaction failed (ErrConflict, ErrKeyExists),
	//		// nil when TiKV did not name it. It never appears in the text.
	//		Key []byte
	//		// StartTS is the transaction's start timestamp. For ErrConflict, ConflictTS and ConflictCommitTS are the start and
	//		// commit timestamps of the conflicting transaction.
	//		StartTS, ConflictTS, ConflictCommitTS ports.Timestamp
	//		// WaitChain is the deadlock cycle, for ErrDeadlock.
	//		WaitChain []Wait
	//		// Keys has the outcome for each key of a raw batch, in key order.
	//		Keys []KeyOutcome
	//
	//		// Runs is the number of times that Update ran the transaction.
	//		Runs int
	//		// Attempts counts the requests that got a region error or no response. Last holds the most recent of them, oldest
	//		// first.
	//		Attempts int
	//		Last     []FailedAttempt
	//		// Fault and Cause are the region error and the transport error of the last failed attempt.
	//		Fault ports.FaultKind
	//		Cause ports.CauseKind
	//		// Awaited is the lock or PD request that the call was waiting for when it failed.
	//		Awaited Awaited
	//		// Detail is the error message from the store, PD or the connection, cut to about 300 bytes. Keys and values in it are
	//		// replaced by "?".
	//		Detail string
	//
	//		// Err is the context's cause or an adapter's error, or nil.
	//		Err error
	//	}
	//
	// Methods:
	//
	//   - [app.Error.Is] lets errors.Is match the error's code, and the context's error if the
	//     context ended the call.
	//   - [app.Error.Retryable] returns the result of the function Retryable for e.
	//   - [app.Error.Unwrap] returns Err.
	Error = app.Error
	// Code classifies an error. Codes are errors themselves, so errors.Is(err, ErrConflict)
	// tests for a class.
	//
	// Methods:
	//
	//   - [app.Code.Is] makes ErrConcurrentUse and ErrFinished match ErrMisuse.
	Code = app.Code
	// FailedAttempt is one request that a store did not serve.
	//
	//	type FailedAttempt struct {
	//		Store ports.StoreID
	//		// Fault is the region error. If there was no response, it is FaultNone and Cause gives the reason.
	//		Fault ports.FaultKind
	//		Cause ports.CauseKind
	//	}
	FailedAttempt = app.FailedAttempt
	// Awaited describes the lock or PD request that a call was waiting for when it failed. It
	// is zero if the call was waiting only for stores, or not at all.
	//
	//	type Awaited struct {
	//		// PD describes the pending PD request, such as "a timestamp" or "the region of a key", or is empty. Error.Detail has
	//		// PD's error message, if there was one.
	//		PD string
	//		// Holder is the start timestamp of the transaction whose lock blocked the call, or 0. That transaction's client is
	//		// alive, or was until recently.
	//		Holder ports.Timestamp
	//		// Age is that transaction's age when its lock was last checked, or 0 if it was never checked.
	//		Age time.Duration
	//	}
	Awaited = app.Awaited
	// KeyOutcome is the outcome for one key of a raw batch.
	//
	//	type KeyOutcome struct {
	//		Key     []byte
	//		Outcome Outcome
	//	}
	KeyOutcome = app.KeyOutcome
	// Usage is what a client holds in memory at a moment, beside its connections. What it uses
	// grows with what is asked of it, and comes back: an idle client runs no operations, and
	// drops regions that it has not used for a while.
	//
	//	type Usage struct {
	//		// Operations is the number of running operations, including those that have answered their callers.
	//		Operations int
	//		// Regions and Txns are the entries of the region table, and of the cache of final transaction statuses.
	//		Regions, Txns int
	//		// Cleaning is the number of ended transactions whose locks, which reads have met, are
	//		// being removed.
	//		Cleaning int
	//	}
	Usage = app.Usage
)

// What shapes things.
type (
	// ClientOption shapes a client; see [Open].
	ClientOption = app.ClientOption
	// TxnOption shapes a transaction; see [app.Client.Begin] and [app.Client.Update].
	TxnOption = app.TxnOption
	// SnapshotOption shapes a snapshot; see [app.Client.SnapshotAt].
	SnapshotOption = app.SnapshotOption
	// ReplicaPolicy selects the replicas of a region that serve reads; see [ReplicaRead].
	ReplicaPolicy = app.ReplicaPolicy
	// ReadOption shapes whatever reads at a timestamp.
	ReadOption = app.ReadOption
	// PriorityOption is valid for everything that sends requests.
	PriorityOption = app.PriorityOption
	// RequestOption is valid for transactions, snapshots, raw views and jobs over ranges.
	RequestOption = app.RequestOption
	// ScanOption configures a scan; see [app.Snapshot.Scan], [app.Txn.Scan] and
	// [app.Raw.Scan].
	ScanOption = app.ScanOption
	// RangeOption shapes a job over a range; see [app.Client.DeleteRange]. [HighPriority] and
	// [LowPriority] are among them.
	RangeOption = app.RangeOption
	// GCOption shapes a garbage collection.
	GCOption = app.GCOption
	// RawOption shapes a raw view; see [app.Client.Raw].
	RawOption = app.RawOption
	// PutOption shapes a raw write.
	PutOption = app.PutOption
	// Limits bound in bytes what is written. A zero field means its default.
	//
	//	type Limits struct {
	//		// Key bounds a key; 65,535 is the most. The default for keys that a transaction writes
	//		// is 7,279, which is what TiKV takes unless its own limit (storage.max-key-size, 8 KiB
	//		// for the encoded key) was raised; with WithKeyspace it is 7,275. For raw keys, and
	//		// for reads, it is 65,535.
	//		Key int
	//		// Entry bounds a key with its value in a transaction. The default is 6 MiB
	//		// (client-go: TxnEntrySizeLimit); TiKV's raft-entry-max-size is 8 MiB.
	//		Entry int
	//		// Txn bounds all entries of a transaction together. The default is 100 MiB
	//		// (client-go: TxnTotalSizeLimit).
	//		Txn int
	//		// Value bounds a raw value. The default is 64 MiB. TiKV refuses what does not fit into
	//		// its raft-entry-max-size, 8 MiB unless it was raised, but only once it has all of it.
	//		Value int
	//	}
	Limits = app.Limits
	// TLS names PEM files: the authority that signed the servers' certificates, and the
	// client's own certificate with its key. The latter two can be left out together, where
	// the servers ask for no certificate of the client. Files are read again for each new
	// connection, so that they can be replaced while the client runs.
	//
	//	type TLS struct{ CA, Cert, Key string }
	TLS = app.TLS
	// Observer watches a client. Implementations must not block and must not call back into
	// the client; methods are called from many goroutines. Telemetry only: nothing that an
	// observer does changes what the client does.
	//
	//	type Observer interface {
	//		// OnAttempt is called for every answered or abandoned request.
	//		OnAttempt(Attempt)
	//		// OnBackoff is called when an operation starts to wait before a retry.
	//		OnBackoff(kind string, wait time.Duration)
	//		// OnRegionLoad is called when a region was loaded from PD.
	//		OnRegionLoad(regions int, elapsed time.Duration)
	//		// OnCommit is called when a commit is answered; outcome is "committed",
	//		// "aborted" or "unknown".
	//		OnCommit(outcome string, keys int, elapsed time.Duration)
	//	}
	Observer = ports.Observer
	// Attempt describes one request that was answered or given up.
	//
	//	type Attempt struct {
	//		Verb   Verb
	//		Store  StoreID
	//		Region RegionID
	//		// Fault is the region error, FaultNone when the region served the request.
	//		Fault FaultKind
	//		// Cause is set when no answer came.
	//		Cause CauseKind
	//		// Elapsed is the time from submission to answer.
	//		Elapsed time.Duration
	//	}
	//
	// Methods:
	//
	//   - [ports.Attempt.Failure] says why an attempt has failed; "" if it was served.
	Attempt = ports.Attempt
)

// What hooks receive; see [WithHooks].
type (
	// Hook is a value that implements at least one of [CallHook], [CommitHook], [RequestHook],
	// [LockHook], [PauseHook] and [BackgroundHook], and receives what a client does: see
	// [WithHooks].
	Hook = app.Hook
	// CallHook receives every call that sends requests. A call inside the function of
	// [app.Client.Update] or [app.Client.View] is one of its own, as is a whole loop over a
	// scan.
	//
	//	type CallHook interface {
	//		// OnCallStart returns the context with which the call goes on, nil for an unchanged one.
	//		OnCallStart(ctx context.Context, c CallStart) context.Context
	//		OnCallEnd(ctx context.Context, c CallEnd)
	//	}
	CallHook = app.CallHook
	// CallStart is a call that begins.
	//
	//	type CallStart struct {
	//		// Op is the name of the call, as in Error.Op.
	//		Op string
	//		// Keys is the number of keys that it was given.
	//		Keys int
	//	}
	CallStart = app.CallStart
	// CallEnd is a call that returns.
	//
	//	type CallEnd struct {
	//		Op string
	//		// Err is what it returns, or a copy if that is an *Error. ErrNotFound is among the errors.
	//		Err error
	//		// Cost includes that of the calls inside it that were made with its context.
	//		Cost Cost
	//	}
	CallEnd = app.CallEnd
	// CommitHook receives the result of every commit that has something to write, those of
	// [app.Client.Update] included.
	//
	//	type CommitHook interface {
	//		OnCommitEnd(ctx context.Context, c CommitEnd)
	//	}
	CommitHook = app.CommitHook
	// Health is what a client thinks of its cluster. It sends no request: an idle client knows
	// little.
	//
	//	type Health struct {
	//		// Timestamp is the newest timestamp that PD has given to the client, 0 before the first, and Age how old it is.
	//		Timestamp ports.Timestamp
	//		Age       time.Duration
	//		// PD is why PD returns no regions at present; empty while it does.
	//		PD string
	//		// Stores are those that the client has used, by number.
	//		Stores []StoreHealth
	//	}
	Health = app.Health
	// StoreHealth is what a client thinks of a store. Its calls prefer stores without any of
	// these troubles.
	//
	//	type StoreHealth struct {
	//		ID      ports.StoreID
	//		Address string
	//		// Suspect: a request has failed, and nothing was answered since. Unreachable: it did not answer a probe either.
	//		Suspect, Unreachable bool
	//		// Busy: the store has estimated that requests have to wait. Slow: it reports that its disk is slow.
	//		Busy, Slow bool
	//		// Via is the store through which requests go while this one is unreachable, 0 if none; see WithForwarding.
	//		Via ports.StoreID
	//	}
	StoreHealth = app.StoreHealth
	// CachedRegion is a region as a client knows it, without its keys.
	//
	//	type CachedRegion struct {
	//		ID ports.RegionID
	//		// Leader is the store that the client takes for the leader's, and Stores are those of all peers.
	//		Leader ports.StoreID
	//		Stores []ports.StoreID
	//		// Doubted: the leader has not served calls lately, and the client asks other peers as well.
	//		Doubted bool
	//	}
	CachedRegion = app.CachedRegion
	// CommitEnd is a commit that was answered. It goes on in the background to commit further
	// keys.
	//
	//	type CommitEnd struct {
	//		Outcome Outcome
	//		// Commit is zero unless the outcome is Committed.
	//		Commit Commit
	//		// Keys and Bytes are what the transaction has written.
	//		Keys, Bytes int
	//		// Err is nil if the outcome is Committed.
	//		Err error
	//		// Cost is that of the call until now.
	//		Cost Cost
	//	}
	CommitEnd = app.CommitEnd
	// RequestHook receives every request to a store.
	//
	//	type RequestHook interface {
	//		// OnRequestStart returns the context for OnRequestEnd, nil for an unchanged one.
	//		OnRequestStart(ctx context.Context, r RequestStart) context.Context
	//		OnRequestEnd(ctx context.Context, r RequestEnd)
	//	}
	RequestHook = app.RequestHook
	// RequestStart is a request that is about to be sent.
	//
	//	type RequestStart struct {
	//		Verb   Verb
	//		Store  StoreID
	//		Region RegionID
	//		// Txn is the start timestamp of the transaction that the request is about, or the timestamp
	//		// at which it reads; 0 for raw keys.
	//		Txn Timestamp
	//		// Cleanup says that the request is sent in the background, after its operation has answered
	//		// the call: to finish a commit or a rollback, for example. It is not part of the call's cost.
	//		Cleanup bool
	//	}
	RequestStart = app.RequestStart
	// RequestEnd is a request that was answered or given up.
	//
	//	type RequestEnd struct {
	//		Attempt Attempt
	//		Expense Expense
	//		// Txn is that of RequestStart.
	//		Txn Timestamp
	//		// Abandoned: the call has ended before the request was answered, and has not waited longer.
	//		Abandoned bool
	//		// OtherZone: the store is in another zone than the client, as far as both are known.
	//		OtherZone bool
	//	}
	RequestEnd = app.RequestEnd
	// Expense is what an answered request has cost.
	//
	//	type Expense struct {
	//		// Sent and Received are the bytes of request and reply, without those of the transport.
	//		Sent, Received int
	//		// Queued is the time for which the store let the request wait, and Served the time in which
	//		// it worked on it. Stores report both for most commands. For gets that a loaded store has executed as a
	//		// batch it reports only the sum, which counts as Queued. Locked is the time for which the request waited there for
	//		// the locks of other transactions.
	//		Queued, Served, Locked time.Duration
	//		// Read is the bytes of the versions that the store has read, which it reports for most commands.
	//		Read int
	//	}
	Expense = app.Expense
	// LockHook receives the locks of other transactions that calls meet.
	//
	//	type LockHook interface {
	//		OnLockMet(ctx context.Context, l LockMet)
	//	}
	LockHook = app.LockHook
	// LockMet is a lock that was in the way of a call.
	//
	//	type LockMet struct {
	//		// Holder is the start timestamp of the transaction that has locked the key, 0 if the store
	//		// does not say it.
	//		Holder Timestamp
	//		// Waited is how long the call has waited because the transaction is alive, 0 if it did not.
	//		Waited time.Duration
	//		// Resolved: the transaction has ended, and its lock is no obstacle any more.
	//		Resolved bool
	//	}
	LockMet = app.LockMet
	// PauseHook receives the pauses before calls try again.
	//
	//	type PauseHook interface {
	//		OnPause(ctx context.Context, p Pause)
	//	}
	PauseHook = app.PauseHook
	// Pause is a pause that has ended.
	//
	//	type Pause struct {
	//		// Reason is one of a small number of names, such as "txnLock" and "regionMiss".
	//		Reason  string
	//		Elapsed time.Duration
	//	}
	Pause = app.Pause
	// BackgroundHook receives work for which no call waits.
	//
	//	type BackgroundHook interface {
	//		OnBackground(ctx context.Context, b Background)
	//	}
	BackgroundHook = app.BackgroundHook
	// Background is a piece of work that has ended.
	//
	//	type Background struct {
	//		// Job is one of a small number of names, such as "load regions" and "finish commit".
	//		Job string
	//		// Items is how many regions, keys or locks it was about, 0 if that is not known.
	//		Items   int
	//		Elapsed time.Duration
	//		// Err is why it failed.
	//		Err error
	//	}
	Background = app.Background
	// Cost is what calls have cost, and where their time went. Requests can run beside each
	// other, so that the times of all requests together may exceed Elapsed.
	//
	//	type Cost struct {
	//		// Elapsed is the time from the call to its return.
	//		Elapsed time.Duration
	//		// Queued is the time for which requests waited in the stores, for a thread or for a lock of
	//		// another transaction, Store that in which stores worked on them, and Network the rest of the time until
	//		// they were answered. TiKV does not report its times for scans and raw keys: Network has
	//		// all of it then.
	//		Queued, Network, Store time.Duration
	//		// Paused is the time that calls have waited before they tried again, for another
	//		// transaction of the same client, or for tokens of their resource group.
	//		Paused time.Duration
	//		// Pauses has the parts of Paused by what the calls have waited for.
	//		Pauses Pauses
	//		// Requests are those that were sent to stores. Retries is how many of them have failed,
	//		// because their region or store could not serve them.
	//		Requests, Retries int
	//		// Locks is how often a lock of another transaction was in the way, and Resolved how often that transaction had
	//		// ended, so that the lock was removed.
	//		Locks, Resolved int
	//		// Replicas is the number of peers of regions that were asked. It exceeds the number of regions if the first ones
	//		// did not serve.
	//		Replicas int
	//		// Sent and Received are the bytes of requests and replies.
	//		Sent, Received int64
	//		// OtherZone is how many of these bytes were exchanged with stores of other zones, which clouds charge for; see
	//		// WithZone.
	//		OtherZone int64
	//		// RequestUnits are what the requests have cost their resource group. They are 0 without one.
	//		RequestUnits float64
	//	}
	//
	// Methods:
	//
	//   - [app.Cost.Add] adds another cost.
	Cost = app.Cost
	// Pauses are the times for which calls have waited, by what they have waited for.
	//
	//	type Pauses struct {
	//		// Locks is the time for locks of other transactions, and for transactions whose end was not decided yet.
	//		Locks time.Duration
	//		// Regions is the time for regions that had no leader, were moved, split, merged or recovered, and Stores that for
	//		// stores that were busy, full, or did not answer.
	//		Regions, Stores time.Duration
	//		// PD is the time before PD was asked again.
	//		PD time.Duration
	//		// Txns is the time before a transaction began again after a conflict, and that for others of the same client.
	//		Txns time.Duration
	//		// Tokens is the time for tokens of the resource group.
	//		Tokens time.Duration
	//		// Other is the rest, as that for the flushes of a pipelined transaction.
	//		Other time.Duration
	//	}
	//
	// Methods:
	//
	//   - [drive.Pauses.Add] adds other pauses.
	//   - [drive.Pauses.Less] returns what is left without a part.
	Pauses = app.Pauses
)
