package tikvx

import (
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/tikvx/tikvx/app"
	"github.com/tikvx/tikvx/ports"
)

// The kinds of failure; see [app.Code].
const (
	// ErrNotFound means that the key does not exist. A raw key with an empty value does exist.
	ErrNotFound = app.ErrNotFound
	// ErrConflict means a write conflict: another transaction wrote one of the keys after this
	// transaction began. Retry the transaction; Client.Update does so.
	ErrConflict = app.ErrConflict
	// ErrKeyExists means that a key to be inserted already exists.
	ErrKeyExists = app.ErrKeyExists
	// ErrTxnAborted means that another operation rolled the transaction back, such as a reader
	// that found its locks expired. Retry the transaction.
	ErrTxnAborted = app.ErrTxnAborted
	// ErrTxnTooOld means that the transaction has run too long to commit, regardless of GC
	// (for which see ErrTooOld). Retry it, and finish sooner.
	ErrTxnTooOld = app.ErrTxnTooOld
	// ErrTooLarge means that a key, an entry or a transaction exceeds its size limit. See
	// Error.Size and Error.Limit.
	ErrTooLarge = app.ErrTooLarge
	// ErrMisuse means that the call is invalid. Error.Argument names the offending argument.
	ErrMisuse = app.ErrMisuse
	// ErrConcurrentUse means that two goroutines used one transaction at the same time, and at
	// least one of them wrote. It also matches ErrMisuse.
	ErrConcurrentUse = app.ErrConcurrentUse
	// ErrFinished means that the transaction was already committed or rolled back. It also
	// matches ErrMisuse.
	ErrFinished = app.ErrFinished
	// ErrClosed means that the client is closed.
	ErrClosed = app.ErrClosed
	// ErrCancelled means that the context was cancelled. The error also matches
	// context.Canceled.
	ErrCancelled = app.ErrCancelled
	// ErrUnavailable means that the cluster did not serve the call before its deadline, or did
	// not respond to a request that must not be retried. In the first case the error also
	// matches context.DeadlineExceeded. See Error.Attempts.
	ErrUnavailable = app.ErrUnavailable
	// ErrUnsupported means that the call encountered a lock that this version cannot resolve,
	// or that TiKV or PD is too old for the call. In the second case the error also matches
	// ErrRejected.
	ErrUnsupported = app.ErrUnsupported
	// ErrRejected means that TiKV or PD rejected the request, and that a retry will not help.
	ErrRejected = app.ErrRejected
	// ErrProtocol means that a server's response violated the protocol.
	ErrProtocol = app.ErrProtocol
	// ErrInternal means that an invariant of this library was violated. Please report it.
	ErrInternal = app.ErrInternal
	// ErrTooOld means that GC has passed the read timestamp or the transaction's start
	// timestamp, so data may be missing (unlike ErrTxnTooOld, which limits a transaction's
	// duration). The cluster's GC life time limits how long a snapshot can be read. Retry at a
	// current timestamp; Client.Update does so. If a commit's response was lost, the outcome
	// may be Unknown, because GC may have removed the commit record.
	ErrTooOld = app.ErrTooOld
	// ErrLocked means that another transaction holds the lock, and NoWait was given.
	// Error.Awaited identifies that transaction.
	ErrLocked = app.ErrLocked
	// ErrLockTimeout means that another transaction held the lock for longer than the timeout
	// of WaitUpTo.
	ErrLockTimeout = app.ErrLockTimeout
	// ErrDeadlock means that transactions wait for each other's locks. Error.WaitChain has the
	// cycle. Retry the transaction; Client.Update does so.
	ErrDeadlock = app.ErrDeadlock
	// ErrAssertion means that Txn.AssertExists or Txn.AssertAbsent failed for Error.Key, or
	// that CheckCommitTS rejected the commit timestamp.
	ErrAssertion = app.ErrAssertion
	// ErrBlocked means that the cluster's current state forbids an administrative call. The
	// text gives the reason.
	ErrBlocked = app.ErrBlocked
	// ErrThrottled means that the resource group will not have enough request units before the
	// call's deadline. The call fails at once, without sending its request.
	ErrThrottled = app.ErrThrottled
)

// The outcomes of a write; see [app.Outcome].
const (
	// Unknown means that the write may have taken effect, may take effect later, or may never
	// take effect.
	Unknown = app.Unknown
	// Committed means that the transaction is committed.
	Committed = app.Committed
	// Aborted means that the transaction took no effect and never will.
	Aborted = app.Aborted
	// Applied means that the write took effect.
	Applied = app.Applied
	// NotApplied means that the write took no effect and never will.
	NotApplied = app.NotApplied
)

// The ways to commit; see [app.CommitMode].
const (
	// NothingToCommit: the transaction wrote nothing, and nothing was sent.
	NothingToCommit = app.NothingToCommit
	// TwoPhase: all keys were prewritten, then the primary was committed.
	TwoPhase = app.TwoPhase
	// OnePhase: one request committed all keys, which lie in one region.
	OnePhase = app.OnePhase
	// AsyncCommit: the transaction was committed when the last key was prewritten.
	AsyncCommit = app.AsyncCommit
	// ModeUnknown: the cluster was asked what became of the transaction, and found it
	// committed.
	ModeUnknown = app.ModeUnknown
)

// The policies of [ReplicaRead].
const (
	// Leader reads only from the leader. It is the default.
	Leader = app.Leader
	// Follower reads from any replica except the leader, which leaves the leader more capacity
	// for writes.
	Follower = app.Follower
	// Mixed reads from any replica, including the leader, so that all stores share the load.
	Mixed = app.Mixed
	// PreferLeader reads from the leader, unless its store is slow, busy or unresponsive.
	PreferLeader = app.PreferLeader
	// Learner reads from any learner: a non-voting replica that serves, for instance,
	// reporting queries.
	Learner = app.Learner
	// Closest reads from any replica, and prefers replicas in the client's zone, which saves
	// latency and cross-zone traffic. WithZone sets the zone; without it, Closest is the same
	// as Mixed.
	Closest = app.Closest
)

// DefaultTimeout is the time that a call has when its context has no deadline.
const DefaultTimeout = app.DefaultTimeout

// MaxTimestamp asks a point read for the newest committed version.
const MaxTimestamp = ports.MaxTimestamp

// Forever is the TTL of a barrier that never expires.
const Forever = app.Forever

// The phases of a garbage collection.
const (
	// GCWaiting: older snapshots are refused from now on, and the collection waits until all
	// clients know that.
	GCWaiting = app.GCWaiting
	// GCResolving: the locks of older transactions are removed, region by region. Then stores
	// drop old versions.
	GCResolving = app.GCResolving
)

// Open connects to the cluster whose PD listens at the endpoints: host:port, or http and
// https URLs. A string may name several, separated by commas. Close the client in the end.
//
// An error says of each endpoint why it was not reached. It is [ErrMisuse] when there is no
// endpoint or one is malformed, before anything is sent, and [ErrUnavailable] when none leads
// to PD's leader: about a second after the start when all of them refuse, and else when ctx
// ends, or the default timeout when ctx has no deadline.
//
// Connections to PD and to the stores go through the proxy that the environment variable
// HTTPS_PROXY names, if any, except to the hosts in NO_PROXY and to this machine.
// [WithDialer] replaces that. [ParseURL] returns the arguments for a tikv:// URL.
func Open(ctx context.Context, endpoints []string, opts ...ClientOption) (*Client, error) {
	return app.Open(ctx, func(ctx context.Context, c app.Connection) (app.Ports, error) {
		return connect(ctx, endpoints, c)
	}, append([]ClientOption{app.FastCommits()}, opts...)...)
}

// OutcomeOf returns the outcome of the write that returned err, or [Committed] for nil.
// The error may be wrapped or joined with others; if joined errors have different
// outcomes, the result is [Unknown]. An error that wraps no [*Error] is assumed to come
// from the function given to Update, whose transaction was rolled back, so the result is
// [Aborted]. Therefore always wrap errors with %w. Errors of reads are Aborted, too.
func OutcomeOf(err error) Outcome { return app.OutcomeOf(err) }

// Retryable reports whether it is useful and safe to retry the transaction (from its
// start), raw call or read that returned err. This is true after a conflict or an outage
// ([ErrUnavailable]), provided that nothing was applied. It is false if the outcome is
// unknown, because a retry could apply the write twice.
func Retryable(err error) bool { return app.Retryable(err) }

// TxnIDOf returns the transaction of an error whose outcome is [Unknown], for
// [app.Client.ResolveOutcome]; false for other errors.
func TxnIDOf(err error) (TxnID, bool) { return app.TxnIDOf(err) }

// ParseTxnID reads what [app.TxnID.String] has returned.
func ParseTxnID(text string) (TxnID, error) { return app.ParseTxnID(text) }

// WithTxnDefaults sets options of every transaction. Those of [app.Client.Begin] and
// [app.Client.Update] are applied after them.
func WithTxnDefaults(opts ...TxnOption) ClientOption { return app.WithTxnDefaults(opts...) }

// TwoPhaseOnly commits a transaction in two phases, whatever [app.FastCommits] allows.
func TwoPhaseOnly() TxnOption { return app.TwoPhaseOnly() }

// Pessimistic lets a transaction lock keys on the stores as soon as [app.Txn.Lock] or
// [app.Txn.GetForUpdate] asks for it, and wait until other transactions have released
// them. It suits keys that many transactions change at the same time: they wait for each
// other instead of meeting write conflicts. Lock keys in the same order everywhere, to
// avoid deadlocks.
//
// [app.Txn.Put] and [app.Txn.Delete] take no lock. If the transaction has read nothing
// without a lock, its commit waits for these keys; for three seconds at most once it has
// prewritten keys in other regions, since readers may wait for those. Otherwise the commit
// is [ErrConflict] if another transaction has written or locked one of them, and has
// committed, since the read timestamp.
//
// Heartbeats keep the locks alive until the transaction ends. A transaction that was begun
// without [app.Client.Update] and is never ended keeps its locks for an hour. After a
// minute the client's log names the line that has locked the first key: see [WithLogger].
//
// Before version 6.3 of TiKV a call that locks keys is [ErrUnsupported].
func Pessimistic() TxnOption { return app.Pessimistic() }

// NoWait fails with [ErrLocked] at once when another transaction holds one of the keys.
// The default is to wait until the context ends.
func NoWait() LockOption { return app.NoWait() }

// WaitUpTo fails with [ErrLockTimeout] when another transaction has held one of the keys
// for so long; d must be positive.
func WaitUpTo(d time.Duration) LockOption { return app.WaitUpTo(d) }

// ReturnValues returns the keys that exist with their newest values.
func ReturnValues() LockOption { return app.ReturnValues() }

// OnlyIfExists leaves absent keys unlocked, so that others can create them, and returns
// the keys that exist with their newest values, as [ReturnValues] does. To find a key
// absent counts as a read: if another transaction creates it, this one cannot overwrite it
// unseen. A later [app.Txn.Get] of it reads at the read timestamp. A transaction without
// locks asks for the keys one by one until it has locked one.
func OnlyIfExists() LockOption { return app.OnlyIfExists() }

// Shared lets other transactions lock the keys in the same way, while none can change
// them: a row is kept for rows that refer to it, by many transactions at once. A
// transaction that wants a key for itself waits until the last holder has ended, and new
// ones wait behind it.
//
// Transactions that share a key do not conflict with each other. After a read, a call
// without values is [ErrConflict] if the key's existence, or the commit timestamp of its
// value, differs from what the transaction reads.
//
// A key that the transaction has written, or has locked without Shared, gets an exclusive
// lock; so does a first lock that a failed call has released. The transaction cannot write
// a key whose lock is shared, nor lock it without Shared later: that is [ErrMisuse]. So is
// Shared with [OnlyIfExists], in [app.Txn.Statement], and without [Pessimistic], where a
// lock is a check at the commit that others cannot share.
//
// The stores need another lock of the transaction that is not shared. If there is none
// yet, the call locks the first key that the transaction has written; if there is none
// either, it is [ErrMisuse]. The transaction commits in two phases. Before version 8.5.6
// of TiKV the call is [ErrUnsupported].
func Shared() LockOption { return app.Shared() }

// CheckExistence returns the keys that exist, without values. A changed key is a conflict
// as without the option.
func CheckExistence() LockOption { return app.CheckExistence() }

// CausalConsistency saves a fast commit the question to PD for the present timestamp. The
// transaction is then ordered after those that it has read from or overwritten, and after
// those that were committed before it began. A snapshot may show it without one that was
// committed elsewhere while it ran. Without [app.FastCommits] it changes nothing.
func CausalConsistency() TxnOption { return app.CausalConsistency() }

// ReportCommit stores timestamp and mode of the commit in to when the transaction is
// committed. It is meant for [app.Client.Update], which returns no [Commit].
func ReportCommit(to *Commit) TxnOption { return app.ReportCommit(to) }

// StartAt begins a transaction at a timestamp that was drawn before with
// [app.Client.Timestamp], for this transaction alone: TiKV knows transactions by it, so
// that two with the same one destroy each other's writes. The client refuses one that it
// has used lately, which is [ErrMisuse]. It must not come from [app.Txn.StartTS] or
// [app.Snapshot.TS] either. The default is the present timestamp.
//
// The commit meets a conflict with everything that was written since. A [Pessimistic]
// transaction moves on to newer data with its first lock, as others do. One that is older
// than some minutes commits in two phases. [app.Client.Update] begins at the timestamp
// when it runs the transaction for the first time, and at the present one when it has to
// run it again.
func StartAt(ts Timestamp) TxnOption { return app.StartAt(ts) }

// CommitAfter lets a transaction commit at a timestamp greater than ts, for instance that
// of a commit in another cluster which it follows. When the oracle has not reached ts yet,
// the commit waits before it writes its locks, and fails at once with [ErrUnavailable] if
// ts is further away than its deadline. A transaction that writes nothing does not wait.
// It goes together with every other option; a [Pessimistic] transaction keeps its locks
// meanwhile, and a fast commit with [CausalConsistency] asks PD for the present timestamp
// only if ts is later than the start.
func CommitAfter(ts Timestamp) TxnOption { return app.CommitAfter(ts) }

// CheckCommitTS calls ok with the timestamp at which a transaction is about to be
// committed. If it returns false, the transaction is aborted with [ErrAssertion], and
// [app.Client.Update] does not run it again. It serves programs whose data is valid up to
// a certain time, such as a lease. It may be called more than once, and must return soon:
// the locks of the transaction are not renewed meanwhile. A panic aborts the transaction
// and goes on.
//
// Stores choose the timestamps of fast commits, so that such a transaction is always
// committed in two phases. Nothing is different for a [Pessimistic] one. A transaction
// that writes nothing has no commit timestamp.
func CheckCommitTS(ok func(Timestamp) bool) TxnOption { return app.CheckCommitTS(ok) }

// FailOnLock lets the commit fail with [ErrConflict] when it meets the lock of another
// transaction that is alive, instead of waiting until that has ended. Locks of
// transactions that have ended are removed as usual. It suits programs that have something
// better to do than to wait. [app.Client.Update] runs the transaction again. In a
// [Pessimistic] transaction the calls that lock keys wait as [NoWait] and [WaitUpTo] say.
// A fast commit of which an answer was lost still waits, since its outcome depends on the
// lock.
func FailOnLock() TxnOption { return app.FailOnLock() }

// DeferUniqueness lets a [Pessimistic] transaction find out when it commits whether a key
// that it inserts is there. Without it, [app.Txn.Lock] fails with [ErrKeyExists] if it
// locks such a key and finds a value, and [app.Txn.Insert] if the transaction has locked
// the key and knows its value. So a program can go on with another key.
//
// With it, the stores check the insertions together with the other writes. That saves the
// requests for locks which a transaction otherwise needs before its commit if its read
// timestamp has moved, as it may when it begins with [app.Txn.GetForUpdate]. A key that
// was written by others since the transaction began is then [ErrConflict], and
// [app.Client.Update] runs the transaction again. It suits keys that are hardly ever
// there. Transactions without Pessimistic always check insertions in this way.
func DeferUniqueness() TxnOption { return app.DeferUniqueness() }

// SplitLargeWrites splits regions before a commit that writes more than 32 MiB into one of
// them, and lets PD spread the parts over the stores. One store would otherwise have all
// of the work, and TiKV would split the region when it is done. The transaction is
// committed also when a region cannot be split. That takes ten seconds at most, and no
// more than a quarter of the time that the commit has.
//
// It suits an ordinary transaction that fills a new range. A [Pipelined] one writes little
// at a time, and ignores it.
func SplitLargeWrites() TxnOption { return app.SplitLargeWrites() }

// Pipelined makes a transaction flush its writes to the stores in the background while it
// is still running. It is for bulk writes of any size: at most [BufferSize] bytes are in
// memory, and [Limits].Txn does not apply. As in any transaction, the writes take effect
// atomically at the commit, and the transaction reads its own writes. A transaction that
// fits into the buffer commits like an ordinary transaction. [app.Txn.Len] and
// [app.Txn.Size] count only the writes in memory.
//
// Put, Insert and Delete block when the stores are slower than the application. They wait
// under the context of [app.Client.Begin] or [app.Client.Update]; when that context is
// done, the transaction is rolled back. A write conflict is detected when the writes reach
// the stores: the next call and all later calls return it, and Update retries the
// transaction. An Insert of an existing key is detected and returned in the same way.
//
// The stores' throughput, and the quota of the resource group if there is one, limit the
// flush rate. If the context has no deadline, the default timeout counts from the last
// write that a store has accepted, and excludes time spent waiting for request units.
//
// Flushed keys stay locked until the transaction finishes. Other transactions that write
// them wait or fail; reads wait only briefly. A pipelined transaction should therefore
// write keys that others do not write concurrently. It can run for 24 hours. The client
// protects it with a GC barrier meanwhile; see [app.Snapshot.Hold] for the requirements on
// PD.
//
// Scans, iterators, savepoints, statements, locks, assertions and the option [Pessimistic]
// cause [ErrMisuse].
func Pipelined() TxnOption { return app.Pipelined() }

// MaxFlushes sets the maximum number of flush requests that a [Pipelined] transaction has
// in flight, from 1 to 128; the default is 128. The transaction reaches the maximum only
// while the stores respond quickly. A lower number leaves more of their capacity to other
// clients. Other transactions ignore the option.
func MaxFlushes(n int) TxnOption { return app.MaxFlushes(n) }

// BufferSize sets how many bytes of keys and values a [Pipelined] transaction keeps in
// memory. The default is 8 MiB. One half is flushed to the stores while the other half is
// filled. Other transactions ignore the option.
func BufferSize(bytes int) TxnOption { return app.BufferSize(bytes) }

// TxnSource labels what a transaction writes for readers of the change log: TiCDC leaves
// out what comes from another cluster that it replicates. 0 is the default and no label.
// The number has the meaning that TiCDC gives it. It goes together with every kind of
// transaction and commit, and holds for all runs of [app.Client.Update].
func TxnSource(id uint64) TxnOption { return app.TxnSource(id) }

// AllowDiskFull lets a transaction also write to stores that have hardly any space left,
// which refuse other writes: the commit of such a transaction waits until its deadline,
// and is then [ErrUnavailable]. It is meant for transactions that delete data. Stores
// without any space refuse it, too. It goes together with every kind of transaction and
// commit, and holds for the locks of a [Pessimistic] one.
func AllowDiskFull() TxnOption { return app.AllowDiskFull() }

// WithKeyspace confines a client to a keyspace: it sees no other keys than those of this
// keyspace, and no client of another one sees them. Keys, ranges and errors have no trace
// of it. One client serves both transactional and raw keys there, which do not meet.
//
// The stores must have API version 2 (TiKV: storage.api-version). The keyspace is looked
// up in PD when the client is opened, which fails with [ErrRejected] if there is none with
// the name, or if it is not enabled; see [app.Admin.CreateKeyspace]. "DEFAULT" always
// exists. Opening waits for a keyspace whose regions PD has not split yet, as in the first
// seconds of a cluster. An open client asks for the state once a minute; while the
// keyspace is not enabled, calls for its keys are [ErrRejected].
//
// Garbage is collected for the whole cluster at once, and so is [app.Admin.GC]. A
// transactional key may have 7,275 bytes.
func WithKeyspace(name string) ClientOption { return app.WithKeyspace(name) }

// WithTLS encrypts the connections to PD and TiKV with the certificates in files. The
// default is plain text. Only a client that connects by itself takes it: see [Open]. A
// file that is missing or holds no certificate is [ErrMisuse].
func WithTLS(files TLS) ClientOption { return app.WithTLS(files) }

// WithTLSConfig encrypts the connections to PD and TiKV as a configuration says; nil is
// [ErrMisuse]. An empty one verifies servers with the authorities of the operating system.
// Each connection uses a copy that has the name of its server, unless ServerName is set.
// To replace certificates while the client runs, give callbacks such as
// GetClientCertificate, or files to [WithTLS], which it takes the place of.
func WithTLSConfig(cfg *tls.Config) ClientOption { return app.WithTLSConfig(cfg) }

// WithDialer lets dial make all connections to PD, to its timestamp service and to the
// stores. It gets host:port as given to Open or as the server advertises it, with the name
// unresolved. It may connect anywhere: to a forwarded port, through a tunnel, to a Unix
// socket. The default, which nil restores, is TCP, through the proxy in HTTPS_PROXY if
// that is set.
//
// dial is called concurrently, and must return when ctx ends; the connection must outlive
// ctx. Its error, or its panic, counts as a refused connection. TLS runs over the returned
// connection, and verifies the server's certificate for the host that dial was given,
// unless [WithTLSConfig] sets a ServerName.
func WithDialer(dial func(ctx context.Context, address string) (net.Conn, error)) ClientOption {
	return app.WithDialer(dial)
}

// WithoutRawSyscalls leaves all reads and writes of the client's sockets to package net.
// By default, on Linux, they are raw system calls that bypass Go's scheduler, which saves
// up to a fifth of the CPU time of a client that mostly waits. Use this option where
// system calls are slow or intercepted, as in a sandbox or under a tracer: during a raw
// call no other goroutine gets the thread's processor, and Go's garbage collector cannot
// stop the program.
func WithoutRawSyscalls() ClientOption { return app.WithoutRawSyscalls() }

// WithLogger lets the client log. The default is silence. Lost outcomes, locks left
// behind, transactions that were not ended, a PD that returns no safe point and servers
// that are too old for some feature are warnings, broken invariants and panics in hooks
// are errors, everything else is for debugging. A handler that panics loses its record and
// does no other harm.
//
// What PD's library logs keeps its level; a line that repeats is logged every ten seconds.
// That library has one logger for the whole process: where several clients are open, its
// lines go to each of their loggers, and where the program has set a logger of pingcap/log
// itself, only there.
func WithLogger(l *slog.Logger) ClientOption { return app.WithLogger(l) }

// WithObserver lets an observer watch the client. The default is none. It is called on the
// goroutines of calls and on the client's own. A panic in one of its methods is reported
// in the client's log and does no other harm.
func WithObserver(o Observer) ClientOption { return app.WithObserver(o) }

// WithHooks lets hooks watch the client, in their order, and in the reverse order at the
// end of a call or a request. They are called on the goroutines of calls and on the
// client's own, from many at once. They must not block, and must not call back into the
// client. A panic in a hook is reported in the client's log and does no other harm. The
// default is none. A value that implements no hook, or has only one of the two methods of
// a hook, is [ErrMisuse].
//
// The context is that of the call, which may have ended.
func WithHooks(list ...Hook) ClientOption { return app.WithHooks(list...) }

// WithFlightRecorder keeps the last events of a client in memory: calls, requests, pauses,
// locks that were met, commits and background work, without keys and values. dump receives
// them as text, one line each and the oldest first, after a write whose outcome is
// [Unknown] and after an internal error; it may be nil. It is called on the goroutine of
// the call, which returns after it, and must not send requests with the client. Calls that
// fail while it runs wait for it and share the next dump. [app.Client.FlightRecord]
// returns the events at any other time. An event takes about 100 bytes. The default is to
// keep none; 1,000,000 are the most.
func WithFlightRecorder(events int, dump func(io.Reader)) ClientOption {
	return app.WithFlightRecorder(events, dump)
}

// WithRecord makes the client write an audit record of its transactions' reads, writes and
// outcomes to w. The command "tikvx audit" reads the records of all clients of a cluster
// and reports whether isolation held. Keys and values are stored as hashes, so a reader of
// the record who guesses a value can verify the guess.
//
// share is the fraction of all keys that is recorded, from 0 to 1. Clients with the same
// share select the same keys, so give all clients the same share. A share of 0 records
// nothing. By default there is no record.
//
// w.Write is called with whole lines, by one goroutine at a time, and never blocks a call
// of the client. If it fails or falls 16 MiB behind, the record ends there and the client
// logs a warning. Each client needs its own writer, which may append to the file of a
// process that has exited. [app.Client.Close] writes the end of the record; close the file
// afterwards.
func WithRecord(w io.Writer, share float64) ClientOption { return app.WithRecord(w, share) }

// WithDefaultTimeout bounds calls whose context has no deadline. The default is
// [DefaultTimeout]; d must be positive.
func WithDefaultTimeout(d time.Duration) ClientOption { return app.WithDefaultTimeout(d) }

// WithLimits bounds what is written. The defaults are those of [Limits].
func WithLimits(l Limits) ClientOption { return app.WithLimits(l) }

// HighPriority asks the stores to schedule requests before others. The default is normal
// priority.
func HighPriority() PriorityOption { return app.HighPriority() }

// LowPriority asks the stores to schedule requests after others.
func LowPriority() PriorityOption { return app.LowPriority() }

// ResourceTag labels requests in the stores' statistics of statements, as TiKV's Top SQL
// shows them. The default is no label.
func ResourceTag(tag []byte) RequestOption { return app.ResourceTag(tag) }

// ResourceGroup names the resource group that pays for requests; see [WithResourceGroup].
// The name "" is none. The default is that of the client.
func ResourceGroup(name string) RequestOption { return app.ResourceGroup(name) }

// Unlimited lets requests go on without tokens of their resource group, which pays for
// them all the same: other calls of the group then wait longer. It is for background work
// of the application that must not be late.
func Unlimited() RequestOption { return app.Unlimited() }

// WithResourceGroup names the resource group of all requests for which [ResourceGroup]
// names no other. The default is none.
//
// PD divides the quota of a group among its clients. A request waits, in the order of the
// calls, until the group has the request units that it needs; what it turns out to cost
// more, the next ones wait for. If the units will not be there before the deadline, the
// call is [ErrThrottled] at once; it is [ErrRejected] if PD knows no such group. While PD
// does not answer, units go on to come at the last known rate. TiKV schedules requests by
// the priority of their group. A client gives its share back when it is closed, or has not
// used the group for some seconds. It notices changes of the group, and of the costs in
// PD's configuration, within ten seconds.
//
// What ends transactions, and what keeps their locks alive, waits for nothing, since other
// transactions wait for it. The group pays for it.
func WithResourceGroup(name string) ClientOption { return app.WithResourceGroup(name) }

// WithZone says in which zone the client runs: the value that the label "zone" has for
// stores there (TiKV: server.labels). [Cost] then counts the traffic with stores of other
// zones, and reads with [Closest] or [StaleRead] ask the stores of the zone first. It does
// not change where other requests are sent. Without it, and for stores without the label,
// no traffic counts as that of another zone.
func WithZone(name string) ClientOption { return app.WithZone(name) }

// WithForwarding lets requests go through another store to one that the client cannot
// reach, as when the network between two zones fails in part. Such a store keeps its
// leaders, since the other stores still reach it, so that without this option calls for
// their regions fail until the network is repaired.
//
// Forwarding begins about three seconds after a store fell silent, and only if the store
// answers a probe through the other one. It ends within about a second when the store
// answers directly again. [app.Client.Health] shows it. Requests to PD are not forwarded,
// nor are those for a whole store: [app.Admin.DestroyRange], [app.Admin.LockWaits],
// [app.Client.Ping] and [app.Client.StaleTimestamp].
//
// The default is no forwarding, because the other store carries the traffic of both. A
// network that is no [ports.Forwarder] makes the option [ErrMisuse].
func WithForwarding() ClientOption { return app.WithForwarding() }

// WithSafePointCheck makes each read at a timestamp, and each commit that depends on it,
// ask PD afterwards whether garbage collection has passed the timestamp. That costs one
// more round trip, which concurrent calls share.
//
// Use it on a cluster whose garbage client-go collects (KVStore.GC). That collector lets
// stores drop versions without first publishing its safe point and waiting, as TiDB and
// [app.Admin.GC] do. By default the client caches the published safe point, and changes to
// the check by itself only when it has seen such a collection, within 30 seconds.
func WithSafePointCheck() ClientOption { return app.WithSafePointCheck() }

// WithTiDBOrigin lets requests name TiDB as their origin, which is not true. It relaxes
// one check of the stores.
//
// A store makes sure that the timestamps with which a client resolves or scans locks are
// not ahead of PD. For each such request it asks PD for a timestamp and logs the warning
// "possible invalid max_ts update"; if it cannot reach PD, a worker of its scheduler waits
// for seconds, and writes of other keys wait with it. For requests of TiDB it does none of
// this, and accepts timestamps that are up to a minute ahead (TiKV:
// storage.max-ts.max-drift).
//
// The client sends no timestamp that PD has not reached. With the option, a store would
// not notice if it did: it could then choose commit timestamps in the future, and reads
// could miss committed transactions. The default is to name no origin. On a cluster with
// PD's timestamp service, whose keyspace groups are ahead of each other, the option is
// [ErrMisuse].
func WithTiDBOrigin() ClientOption { return app.WithTiDBOrigin() }

// ReportCost adds to what each call of a transaction, view or job has cost, when the call
// returns, with the calls inside it that were made with its context. Calls that run at the
// same time need a Cost each. What [app.Client.Update] itself costs, to begin and to
// commit, is included.
func ReportCost(to *Cost) RequestOption { return app.ReportCost(to) }

// NotFillCache keeps what is read out of the stores' block caches, as suits scans of data
// that no other reader needs. By default reads fill them.
func NotFillCache() ReadOption { return app.NotFillCache() }

// ReadCommitted makes a snapshot ignore locks (TiKV's isolation level RC). Reads return
// the newest version committed at or before the snapshot's timestamp, and never wait for a
// transaction. They can miss some or all writes of a transaction that has already
// committed, because [app.Txn.Commit] returns once the outcome is certain and commits the
// secondaries in the background. The option suits estimates and monitoring. By default a
// snapshot sees all writes of a transaction or none.
func ReadCommitted() SnapshotOption { return app.ReadCommitted() }

// ReadCommittedChecked makes a snapshot's reads fail with [ErrConflict] if a key has a
// version newer than the snapshot, or is being written (TiKV's isolation level RCCheckTS).
// A successful read therefore returns the newest value. TiKV also counts records that
// change no value, such as rollback records.
//
// After [ErrConflict], read from a new snapshot without this option. Unlike a checked
// read, that read waits for the writing transaction, or resolves the locks that a finished
// transaction has left.
func ReadCommittedChecked() SnapshotOption { return app.ReadCommittedChecked() }

// CacheReads makes a snapshot read each key from the stores only once: Get and BatchGet
// cache the values that they read, and the absence of keys. The cache stays in memory as
// long as the snapshot does. Scans neither use nor fill it. By default every call reads
// from the stores. The option cannot be combined with [ReadCommittedChecked] or
// [MaxTimestamp], whose reads return the newest value.
func CacheReads() SnapshotOption { return app.CacheReads() }

// ReplicaRead allows replicas other than the leader to serve Get, BatchGet and Scan
// (follower read). The results are the same as the leader's: a replica first requests the
// read index from its leader, and applies the region's log up to that index. This costs a
// round trip to the leader's store, which carries no data. If the selected replicas cannot
// serve a read, the client tries the others, and finally the leader.
//
// Stores that report being slow or busy, and replicas that were recently unresponsive, are
// tried last. A read that has met a lock is retried on the leader. Reads at
// [MaxTimestamp], writes and lock requests always go to the leader. The default policy is
// [Leader].
func ReplicaRead(policy ReplicaPolicy) ReadOption { return app.ReplicaRead(policy) }

// StaleRead allows any replica to serve Get, BatchGet and Scan from its local data,
// without a read index request to the leader. The results are the same as those of any
// other read at the snapshot's timestamp.
//
// A stale read needs a resolved timestamp, at or below which no transaction can commit any
// more. The client treats a timestamp as resolved if it is older than 30 seconds, or if it
// is not newer than the last [app.Client.StaleTimestamp] for which PD responded and no
// store lagged far behind. Reads at other timestamps are served as with [ReplicaRead].
//
// If a replica's safe timestamp has not reached the read timestamp, the leader serves the
// read. A replica lags by about 30 seconds with TiKV's default
// resolved-ts.advance-ts-interval. It also cannot advance past the oldest lock in its
// region, even if that lock's client has crashed; see [app.Admin.ResolveLocks].
//
// [ReplicaRead] selects the replicas; the default for stale reads is [Closest]. A stale
// read of the newest version, at [MaxTimestamp], fails with [ErrMisuse].
func StaleRead() SnapshotOption { return app.StaleRead() }

// PreferStores makes [ReplicaRead] and [StaleRead] first try the stores that have all the
// given labels (TiKV: server.labels). For [Closest], the labels replace the client's zone.
// The default is no labels.
func PreferStores(labels map[string]string) ReadOption { return app.PreferStores(labels) }

// BusyThreshold redirects Get, BatchGet and Scan to another replica when a store estimates
// that they would wait in its queue for longer than d. If all replicas are that busy, the
// replica with the shortest estimate serves them. The client remembers the estimates for
// later reads. The option does not change the results.
//
// The client tries the replicas that [ReplicaRead] selects, and then the leader; the
// default policy, [Leader], becomes [PreferLeader]. d is rounded up to milliseconds. The
// default is 0, no threshold. A negative d causes [ErrMisuse].
func BusyThreshold(d time.Duration) ReadOption { return app.BusyThreshold(d) }

// RequestSource labels requests in TiKV's accounting of resources. The default is no
// label.
func RequestSource(label string) ReadOption { return app.RequestSource(label) }

// Range restricts a scan to the keys in [start, end). An empty start means no lower bound,
// and an empty end no upper bound; both are the default. An end before the start causes
// [ErrMisuse].
//
// A scan has one range: of several [Range] and [Prefix] options the last one applies.
// [From], [After] and [Before] narrow it.
func Range(start, end []byte) ScanOption { return app.Range(start, end) }

// Prefix restricts a scan to the keys that begin with prefix. It replaces an earlier
// [Range]. To page through a prefix, add [After].
func Prefix(prefix []byte) ScanOption { return app.Prefix(prefix) }

// From excludes the keys that are less than start. Like [After] and [Before], it only
// narrows the range of a scan: all these options apply, in any order and together with
// [Range] or [Prefix]. If they exclude every key, the scan is empty. [Reverse] does not
// change their meaning. An empty key excludes nothing.
func From(start []byte) ScanOption { return app.From(start) }

// After excludes last and all smaller keys; see [From]. For pagination, pass the last key
// of the previous page, or an empty key for the first page.
func After(last []byte) ScanOption { return app.After(last) }

// Before excludes end and all greater keys; see [From]. For pagination with [Reverse],
// pass the last key of the previous page, or an empty key for the first page.
func Before(end []byte) ScanOption { return app.Before(end) }

// PrefixRange returns the range of the keys that begin with prefix.
func PrefixRange(prefix []byte) KeyRange { return app.PrefixRange(prefix) }

// OnProgress calls fn after each step of a job that took effect, on the goroutine that
// runs the job. What fn is given may be kept. To stop the job, cancel its context.
func OnProgress(fn func(RangeReport)) RangeOption { return app.OnProgress(fn) }

// HoldGC keeps a GC barrier at a transaction's start timestamp until the transaction
// finishes, as [app.Snapshot.Hold] does for a snapshot. Without it, garbage collection
// rolls back a transaction that is older than the GC life time. Beginning such a
// transaction can cost a request to PD.
func HoldGC() TxnOption { return app.HoldGC() }

// Parallel sets in how many regions a job works at a time. The default is 8; 64 is the
// most. The calls of [Admin] heed it, [app.Client.DeleteRange] does not.
func Parallel(n int) RangeOption { return app.Parallel(n) }

// DeleteOnFullDisk is [AllowDiskFull] for the transactions of [app.Client.DeleteRange].
// They need space for their tombstones, and free none before garbage is collected.
func DeleteOnFullDisk() RangeOption { return app.DeleteOnFullDisk() }

// Scatter spreads the new regions over the stores, and waits until they have moved. PD
// refuses regions that are hot, as after recent traffic, or have fewer replicas than its
// max-replicas: if it accepts none for 100 seconds, the call is [ErrRejected], and the
// regions are split all the same. With a single store there is nothing to do.
func Scatter() SplitOption { return app.Scatter() }

// ScatterWithoutWaiting lets PD spread the new regions over the stores in the background.
// It gives up the regions that PD refuses after 3 seconds, with the error of [Scatter].
func ScatterWithoutWaiting() SplitOption { return app.ScatterWithoutWaiting() }

// UnusedSince says that nothing has read or written the range since a timestamp. The
// default is the present one.
func UnusedSince(ts Timestamp) DestroyOption { return app.UnusedSince(ts) }

// SaveFlashback gives [app.Admin.ResumeFlashback] the function that stores how far it
// comes, as that of [app.Admin.Flashback].
func SaveFlashback(save func(FlashbackJob) error) RangeOption { return app.SaveFlashback(save) }

// DryRun has [app.Admin.GC] change nothing: the report says how far it would have come,
// what holds it back, and how many locks it would have resolved.
func DryRun() GCOption { return app.DryRun() }

// Every sets the time between two rounds of [app.Admin.ServeGC]. The default is the time
// for which garbage is kept, ten minutes at most.
func Every(d time.Duration) GCOption { return app.Every(d) }

// OnRound has [app.Admin.ServeGC] call fn after each round, with what the round has done,
// or with the error after which another one follows. The rounds wait for fn.
func OnRound(fn func(GCReport, error)) GCOption { return app.OnRound(fn) }

// OnGCProgress has [app.Admin.GC] and [app.Admin.ServeGC] call fn when a phase begins, and
// after each thousand regions. The collection waits for fn.
func OnGCProgress(fn func(GCProgress)) GCOption { return app.OnGCProgress(fn) }

// BesideTiDB lets a collection run although a TiDB uses the cluster, or although that
// cannot be found out. TiDB collects the garbage of its cluster by itself, and its users
// rely on the time for which it keeps old data. The oldest transaction that a TiDB has
// reported holds the collection back.
func BesideTiDB() GCOption { return app.BesideTiDB() }

// Limit ends a scan after n pairs; it is unrelated to [Limits], which bounds sizes, and to
// [Unlimited], which concerns resource control. The default is no limit; n must be
// positive.
func Limit(n int) ScanOption { return app.Limit(n) }

// Reverse scans from the end of the range to its start.
func Reverse() ScanOption { return app.Reverse() }

// KeysOnly makes a scan return nil values. The stores do not send the values.
func KeysOnly() ScanOption { return app.KeysOnly() }

// PageSize limits each request of a scan to n pairs; n must be positive, and is capped at
// 1,024. By default the first page has 256 pairs, and later pages grow while the pairs are
// small. A whole page is held in memory, so scans of large values need smaller pages.
func PageSize(n int) ScanOption { return app.PageSize(n) }

// Sample makes a scan return the first pair and every n-th pair after it, for instance to
// choose keys for [app.Admin.SplitRegions]; n must be positive. The stores read all pairs
// and send only the sampled pairs. The count restarts in each region, and at a key whose
// lock the scan had to resolve, so two pairs can be closer together there. A scan of a
// transaction or of raw keys fails with [ErrMisuse] if it has this option.
func Sample(n int) ScanOption { return app.Sample(n) }

// ColumnFamily can end the process of a TiKV: raw writes to the column families "write"
// and "lock" make a store panic at some keys, unless it runs with resolved-ts.enable =
// false. The store takes them for records of transactions. The client sends such writes
// all the same, and logs a warning at the first. Reads are safe.
//
// The option selects the column family of a raw view: "default", which is the default,
// "lock" or "write". With [WithKeyspace] there are none, and the option is [ErrMisuse].
func ColumnFamily(name string) RawOption { return app.ColumnFamily(name) }

// Atomic makes the writes of each key linearizable with its swaps; see [Raw]. The price is
// a latch in TiKV, and that a write whose answer is lost ends as [Unknown] instead of
// being sent again. Swaps are refused on a view without it, since the writes of that view
// could slip between their comparison and their write; DeleteRange, which takes no latch,
// is refused on a view with it.
func Atomic() RawOption { return app.Atomic() }

// TTL lets a pair expire after d, rounded up to seconds. TiKV counts from the last whole
// second of its clock, so that the pair can expire up to a second early: give a lease one
// second more than it needs. The default, 0, is for ever; d must not be negative. TiKV
// must run with enable-ttl.
func TTL(d time.Duration) PutOption { return app.TTL(d) }

// TimestampAt returns the first timestamp of a moment of PD's clock, for instance to read
// the data as they were ten minutes ago. It is 0, which is no timestamp, before 1970.
func TimestampAt(t time.Time) Timestamp { return ports.TimestampAt(t) }
