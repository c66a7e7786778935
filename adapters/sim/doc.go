// Package sim is a TiKV cluster with its PD in memory. It runs in virtual time, injects faults, and repeats a run
// exactly.
//
// To test an application use package simtest; for a client in real time, package embed; for clients in other languages,
// package serve. docs/testing.md is the place to start. This page describes the direct use of a [World].
//
// A [World] consists of stores with an MVCC engine (package mvcc), regions and their peers, PD with its timestamp
// oracle, and the network between them. One goroutine drives it: [World.Step] takes the next event from a queue and
// executes it. The world's [Chooser] makes every nondeterministic decision. Choice 0 always means "no fault", so a
// shrinker, which lowers choices, converges on a run without faults. A seed or a decision log ([Recorder], [Replay])
// repeats a run. Equal runs have the same [World.Hash].
//
// A [Client] is a client process of the world. It implements [ports.Network], [ports.Oracle], [ports.Placement],
// [ports.Admin] and [ports.Timers]. A program can wait for its responses in three ways:
//
//   - directly: the Post method of a sink steps a machine inside [World.Step];
//   - in tasks ([World.Go]): blocking code on a coroutine, which [Task.Park] suspends;
//   - in real time ([NewWall]): many goroutines, and one that maps virtual time to real time.
//
// Faults come from the chooser ([Fault]), from a script ([World.Script]), or from methods of the world such as
// [World.Crash], [World.Split] and [World.Isolate]. Durations that these take as a [ports.Instant] are in nanoseconds.
// A [Monitor] sees every event, and [World.Record] collects the events for a picture of the run. [World.Versions] and
// [World.Locks] return the stored data.
//
// # What is modelled
//
// Data: all stores share one engine. A write that a leader executes is applied at once and is visible to the next
// leader. A request is executed at one instant between its arrival and its response. If the store crashes earlier, the
// request is not executed. If the leader was deposed meanwhile, a write gets StaleCommand and may have been applied.
// The Raft log is not modelled. A store's local operations affect all stores: a range that one store destroys is gone
// everywhere. Raw data uses API v1 with TTL.
//
// Regions: the model has peer roles, single and joint-consensus membership changes, and the delay until a new peer has
// its data. It has epochs, splits, multi-step merges, leader terms and elections, all of which reach PD with a delay.
// With [Config.BucketKeys] regions have buckets ([World.Buckets]). Leaders compute them periodically and report them
// separately from the regions, so PD can return outdated boundaries. After a split, a merge or a leader transfer, a
// region has no buckets until its leader computes them again.
//
// Followers: a lagging follower keeps a copy of the old data. It serves stale reads from the copy, up to its safe
// timestamp. Replica reads wait until the follower has applied the leader's commit index.
//
// Network: stores can be partitioned from each other or from clients, and single connections can stall. A leader
// without a majority serves reads until its lease expires. The region is then unavailable until another peer leads. An
// overloaded store rejects every request before it checks leadership. [Fault] lists all faults.
//
// Locks: a pessimistic lock request waits in the queue of the store that holds the lock, and only that store wakes it.
// One store detects deadlocks. The other stores report waits to it in messages that take time and can be lost.
// Pessimistic locks may be in-memory locks, or be acknowledged before they are replicated, so they can be lost
// ([FaultLostLock]). Shared locks are supported.
//
// Async commit and one-phase commit: such a prewrite is executed in two steps. First it takes memory locks, which block
// reads and make other commands on the keys wait. Later the locks are applied, if the store is still the leader
// ([SiteMemoryLock]). A request with a timestamp that PD cannot have allocated is rejected, whereas TiKV exits by
// default. Stores temporarily cache which transactions are committed, and the status that clients report for large
// transactions.
//
// Coprocessor: the stores do not read tipb. They run two toy plans, [PlanAscending] and [PlanDescending], which return
// the pairs of their ranges ([PlanPairs]), and reject any other plan. Pages, batched tasks, buckets, streams and the
// cache of results work as in TiKV. [Config.TiFlash] adds stores with learners that serve only plans, and
// [World.InstallMethod] adds gRPC methods of the test's own.
//
// Garbage collection: when PD's GC safe point advances, regions drop old versions, including the records of old
// conflicts and rollbacks. A client advances the safe point, or a simulated GC worker does ([Config.GCLife]). A region
// in flashback serves only flashback requests and older reads.
//
// PD: it keeps a GC state with barriers for each keyspace with keyspace-level GC, and one for all other keyspaces
// ([Config.Keyspaces]). After a restart it may lack leaders and addresses. Its followers may lag. It scatters a region
// by moving a leader or a peer. Its store records can be offline, tombstones, labelled or without an address
// ([World.SetStoreRecord]). When PD is slow or unresponsive, responses to admin requests are delayed or lost too,
// whether or not the request was executed.
//
// Clock skew is not modelled, because TiKV never compares the clocks of two machines. A lock's TTL is measured in
// oracle timestamps, and a fast or slow timer has the same effect as late or early messages. Like TiKV, the model
// assumes that leases expire before elections begin.
//
// The behaviour of the stores follows TiKV's source code. Each rule names the file that it was taken from.
// docs/internals/decisions.md lists the deliberate differences, and docs/internals/simulator.md has diagrams of a
// cluster and of the life of a request.
//
// # What is not modelled
//
// The simulator implements TiKV's rules for transactions, locks, raw keys, keyspaces, GC, flashback and the change
// feed, including the feed's limits. Like TiKV, it deletes the raw keys that are stored within the range of
// Admin.DestroyRange or Admin.DeleteRange. It leaves out:
//
//   - the Raft log itself, and differences between replicas other than lag and missing data;
//   - realistic performance: delays are random, apart from a fixed [Capacity];
//   - TiDB's coprocessor plans (tipb), and MPP;
//   - change feeds of raw keys, and scripts and interceptors for the messages of a change feed;
//   - individual packets;
//   - reconnecting after [World.Freeze] has stalled a connection: calls wait or fail until the stall ends;
//   - elections between several PD servers;
//   - clock skew other than jumps of PD's clock and simtest's World.Clock.
//
// # Reading a trace
//
// "c1 → 17 s2 Commit r4.1" means that client c1 sends request 17 to store 2, for region 4 at version 1; "c1 ← 17" is
// the response. Indented lines belong to a store, which receives a request and executes it. Lines that begin with !!
// are faults. Lines that begin with -- are changes of the cluster. Timestamps are milliseconds and a counter.
//
// # Costs
//
// In the simulator, Cost.Work counts one version for each key read, and never a disk read. Its durations are zero
// unless [Config].StoreTimes is set.
package sim
