package ports

import "github.com/tikvx/tikvx/ports/enum"

// Feeder is a [Network] that can read the change feeds of stores (TiKV: cdcpb.ChangeData/EventFeedV2, with the feature
// stream-multiplexing). An implementation uses no resources for feeds before the first OpenFeed.
type Feeder interface {
	// OpenFeed returns a new feed from a store. It does not block and posts no event: the first [Feed.More] reports a
	// failure to connect. The caller must receive until the feed ends, or cancel it.
	OpenFeed(to Endpoint) Feed
}

// Feed is one bidirectional stream to a store, on which regions are registered and their changes arrive. Its methods
// never block, and are called by one goroutine at a time. Requests reach the store in the order of the calls, and
// events reach the receiver in the store's order. Nothing is lost or repeated while the feed lasts.
//
// Feeds use connections that carry no other calls. The client buffers only a bounded amount of data that More has not
// received; the store must buffer the rest. A feed that is not read delays no other feed.
//
// A feed has no deadline, and may be silent for any length of time: the receiver detects a hung store, with
// [Network.Probe]. An implementation only has to replace a dead connection eventually, so that a later feed can
// succeed. It does not retry, and does not forward through other stores. [Network.Forget] and closing the network end
// the feeds concerned.
type Feed interface {
	// Register asks for the changes of one region, which the store must lead. r is borrowed until Register returns. The
	// implementation adds the cluster ID, the client version and the API of transactional keys. No event answers the
	// call; the registration's events arrive through More. On an ended feed Register does nothing.
	Register(r *FeedRegistration)
	// Deregister ends a registration. Its events may still arrive, and TiKV then reports [FeedRegionError] with
	// [FaultRegionNotFound] for it. Deregister does nothing if the registration or the feed has ended.
	Deregister(id FeedID)
	// More receives the next message. It results in exactly one event with the call's token, and must not be called again
	// before that event has been posted:
	//
	//   - [EventReply] with a [*FeedReply], which is borrowed like any other reply.
	//   - [EventLost] or [EventUnsent], which mean the same here: the feed has ended, and all its registrations with it.
	//     The cause is [CauseUnimplemented] if the store has no such service, and [CauseConnection] if the store has ended
	//     the stream, with or without an error. An implementation may also end a feed with CauseConnection if a message is
	//     too large to hold, provided that the scan of a later feed can deliver the same rows.
	//
	// More on an ended feed posts Lost or Unsent.
	More(tok Tok, sink Sink)
	// Cancel ends the feed and frees its goroutines. A pending More posts Lost or Unsent, unless its reply is already on
	// the way. Cancel does nothing if the feed has ended.
	Cancel()
}

// FeedID identifies a registration within its feed. Registrations of different regions may share a Request, and the
// store then sends their resolved timestamps together. The client never uses a FeedID twice on one feed.
type FeedID struct {
	// Request is the request ID. It is never 0.
	Request uint64
	Region  RegionID
}

// FeedRegistration asks for the changes of a range within one region (cdcpb.ChangeDataRequest). The store scans the
// range for locks and for versions above the checkpoint, in key order and mixed with live rows, and then sends
// [RowInitialized]. It does not check the GC safe point.
type FeedRegistration struct {
	FeedID
	// Epoch is the region's epoch. The store compares only its Version.
	Epoch Epoch
	// Range is in PD's key space: memcomparable, with the keyspace's prefix. If a bound is empty, TiKV ignores both and
	// serves the whole region (components/cdc/src/service.rs: handle_register). A registration with equal bounds gets no
	// rows, and no lock holds back its resolved timestamps.
	Range KeyRange
	// Checkpoint is the timestamp above which the scan reports versions.
	Checkpoint Timestamp
}

// FeedReply is one message of a feed (cdcpb.ChangeDataEvent). An implementation may join consecutive messages that have
// already arrived, up to about a megabyte. The receiver copies what it keeps, so all memory can be reused after the
// event's [Lease] is released. The header's Fault is always nil.
type FeedReply struct {
	ReplyHeader
	// Events are in the store's order. The list may be empty.
	Events []FeedEvent
}

// Verb implements [Reply]. It returns [VerbNone], since a feed is no command.
func (*FeedReply) Verb() Verb { return VerbNone }

// FeedEventKind is the type of a [FeedEvent].
type FeedEventKind uint8

// The types of a feed's events. Each kind after FeedResolved is an error, which ends its registration (cdcpb.Error).
const (
	// FeedRows carries Rows.
	FeedRows FeedEventKind = iota
	// FeedResolved promises that no commit at or below Resolved will follow. The promise holds only after
	// [RowInitialized], and Resolved may be lower than in an earlier event. If TiKV sends one resolved timestamp for
	// several regions, each region gets an event of its own.
	FeedResolved
	// FeedRegionError carries Fault: NotLeader, EpochNotMatch, RegionNotFound or ServerIsBusy. An error of unknown type is
	// [FaultOther]. TiKV reports most of its internal errors as RegionNotFound.
	FeedRegionError
	// FeedCongested reports that the store's memory for feeds is used up.
	FeedCongested
	// FeedDuplicate reports that the FeedID is already registered.
	FeedDuplicate
	// FeedIncompatible reports that the store does not serve this client's version or API.
	FeedIncompatible
	// FeedOtherCluster reports that the store belongs to another cluster.
	FeedOtherCluster
	// FeedTooOld reports that the checkpoint is older than the cluster's data. TiKV never sends it; only the simulator's
	// gRPC server does.
	FeedTooOld
)

// String returns the kind's name, such as "resolved".
func (k FeedEventKind) String() string {
	return enum.Name(k, "FeedEventKind", []string{
		"rows", "resolved", "region error", "congested", "duplicate", "incompatible", "other cluster", "too old",
	})
}

// FeedEvent is an event of one registration. Only the fields that belong to Kind are set.
type FeedEvent struct {
	FeedID
	Kind     FeedEventKind
	Rows     []FeedRow
	Resolved Timestamp
	Fault    *RegionFault
	// Text holds the store's details for FeedIncompatible and FeedOtherCluster. It contains no keys.
	Text string
}

// RowKind is the type of a [FeedRow] (cdcpb.Event.LogType).
type RowKind uint8

// The types of rows.
const (
	// RowUnknown is a row of any other type. TiKV sends an empty one for some writes that change no data.
	RowUnknown RowKind = iota
	// RowPrewrite is the lock of a put or a delete, with Value and Previous. It can come again, with another value.
	RowPrewrite
	// RowCommit commits the prewrite with the same Key and StartTS. Value is set only for a short value, and Previous
	// never.
	RowCommit
	// RowRollback withdraws the prewrite with the same Key and StartTS, if there was one.
	RowRollback
	// RowCommitted is a complete version: a one-phase commit, or a version that the scan has found.
	RowCommitted
	// RowInitialized follows the last row of the scan. It has no other field.
	RowInitialized
)

// String returns the kind's name, such as "prewrite".
func (k RowKind) String() string {
	return enum.Name(k, "RowKind", []string{"unknown", "prewrite", "commit", "rollback", "committed", "initialized"})
}

// FeedRow is one row of a feed (cdcpb.Event.Row).
type FeedRow struct {
	Kind RowKind
	// Deleted is true for a delete, and false for a put.
	Deleted bool
	// Key is not memcomparable, and has the keyspace's prefix. Previous is the value that the write replaces, and is empty
	// if there was none.
	Key, Value, Previous []byte
	// CommitTS is set for RowCommit and RowCommitted.
	StartTS, CommitTS Timestamp
}
