package execute

// This file lists the assertions of TiKV 8.5 whose conditions depend on a request's keys, bounds, timestamps or
// order. Each is a [Violation], shown with the function that checks it, or has the reason why no call of the client
// reaches it. Master has them too, unless noted. Opaque requests carry the caller's own bytes, and are not covered.
//
// # Change feed (components/cdc/src)
//
//   - delegate.rs: sink_txn_put. A raw key in a watched region is shorter than a timestamp.
//     Violation: feed.Server.OnRawPut.
//   - delegate.rs: finish_prepare_lock_tracker. While a region's first registration collects the locks, a key is
//     prewritten whose last lock was removed without a record. Violation: feed.Server.checkReplacedLock, which also has
//     push_lock's assertion of versions before 8.5.4.
//   - delegate.rs: sink_downstream_tidb. A registration's count of locks becomes negative, because it ends at the empty
//     key. Violations: feed.rangeCrashReason, feed.Server.countLock.
//   - delegate.rs: on_min_ts. A registration's range is reversed. Violation: feed.rangeCrashReason.
//   - delegate.rs: sink_txn_put. A one-phase write has a rollback record. Unreachable: one-phase commits and flashbacks
//     write only commit records.
//   - delegate.rs: decode_lock. A lock has a short value and a long one. That takes a key twice in a write; see below.
//   - delegate.rs: decode_write, also in resolved_ts/src/cmd.rs. A record has a GC fence but no overlapped rollback, or
//     a rollback has a source. Unreachable: only make_rollback writes either, and it takes neither from a request.
//   - old_value.rs: get_old_value. An insert or a lock mutation has an old value. Unreachable: prewrite caches none.
//
// # Safe timestamp (components/resolved_ts/src)
//
//   - cmd.rs: group_row_changes. A write has two records of one key, or stores a key's lock twice. Causes are a
//     repeated key, and a flashback or a ResolveLock that ends two shared locks of one key. Violation:
//     mvcc.batch.repeatsKey, and crashReason for a raw write to the column family "lock". Master has dropped both.
//   - cmd.rs: group_row_changes; endpoint.rs: track_change_log. A raw key in the column family "write" or "lock" does
//     not decode. Violation: writesTxnFamily, with Config.StrictColumnFamilies.
//   - cmd.rs: encode_rows. A key's changes have neither a record nor a lock. Unreachable: values alone make no row.
//
// # Transactions (src/storage/txn)
//
//   - actions/check_txn_status.rs: rollback_lock, rollback_shared_lock. The lock's transaction has committed the key,
//     as after a late PrepareFlashbackToVersion, or if a start_ts is used twice. Violation: mvcc.rollbackLock.
//   - commands/check_secondary_locks.rs: check_status_from_lock. A key has a record of a transaction, and also its
//     pessimistic lock that was not forced. Violation: mvcc.decideSecondary.
//   - actions/check_txn_status.rs: rollback_shared_lock. A shared lock is its own primary. Violation:
//     mvcc.rollbackLock. Master supports such a primary.
//   - actions/flashback_to_version.rs: flashback_to_version_read_write. A key has changed after the flashback's
//     commit_ts. Violation: mvcc.Engine.restore.
//   - txn_status_cache.rs: upsert. A transaction commits below the min_commit_ts that it has broadcast.
//     Violation: Server.cacheStatus.
//   - commands/prewrite.rs: one_pc_commit. A one-phase commit has no mutation. Violation: crashReason.
//   - commands/acquire_pessimistic_lock.rs. A lock request has no key. Violation: crashReason.
//   - commands/mod.rs: From<ResolveLockRequest>. The request has keys but no start_ts. Violation: crashReason.
//   - commands/mod.rs: From<PessimisticLockRequest>; txn_types/src/types.rs: From<Mutation>. A mutation's type does not
//     fit the command. Violation for shared locks before 8.5.6: Server.checkVersion. Otherwise unreachable: the caller
//     does not choose the type.
//   - commands/flush.rs: flush; actions/prewrite.rs: prewrite_with_generation; rollback_shared_lock. A flush has a
//     pessimistic or shared mutation. Unreachable: a pipelined transaction takes no locks.
//   - actions/acquire_pessimistic_lock.rs: handle_existing_shared_lock, in debug builds. A shared lock is forced.
//     Unreachable: the client forces only exclusive locks.
//   - actions/check_txn_status.rs: make_rollback. A record's start_ts is not below its commit_ts. Unreachable: a
//     commit_ts comes from PD after the prewrites, or from the stores.
//   - txn_types/src/timestamp.rs: next, prev. A start_ts or for_update_ts is the largest timestamp, or a commit_ts is
//     0. Unreachable: the client writes only with timestamps that PD has reached.
//   - scheduler.rs: make_lock_waiting_after_resuming. A resumed request waits for a shared lock. Unreachable: the
//     function's only caller fails such a request first.
//   - The other assertions of actions, commands, latch.rs and scheduler.rs repeat a check of their callers.
//
// # Service and storage (src/server/service/kv.rs, src/storage/mod.rs)
//
//   - kv.rs: unsafe_destroy_range. A bound is empty, or the range is reversed (raftstore: store/fsm/store.rs:
//     clear_region_size_in_range). Violation: crashReason.
//   - mod.rs: scan_lock (raftstore: store/txn_ext.rs: scan_locks). The range is reversed. Violation: crashReason.
//   - mod.rs: buffer_batch_get. The transaction's lock has no data. Violation: Server.lockCrashReason.
//   - mod.rs: update_txn_status_cache. A completed transaction has no outcome. Violation: crashReason.
//   - raw/store.rs: raw_get_key_ttl. The store has no TTLs. Violation: crashReason.
//   - concurrency_manager: update_max_ts. A timestamp is ahead of PD. Violation: Server.raiseMaxTSOrReject.
//   - kv.rs: kv_import, mpp and other unimplemented methods. Unreachable: the client sends them to no TiKV.
//
// # Bounds with a meaning of their own
//
// The other commands survive a reversed range, but monitor.Invariants reports it in any request.
//
//   - A registration with an empty or undecodable bound covers its whole region (cdc: service.rs: handle_register). One
//     that ends at the encoded empty key gets the rows of all later keys. See feed.registration.clip.
//   - DeleteRange takes an empty end as the empty key, and rejects a range that is empty or reversed with a region
//     error (raftstore: store/fsm/apply.rs: handle_delete_range). See execution.deleteRange.
//   - Scan, RawScan, ScanLock and the flashback commands take an empty end as the region's end. A reverse Scan takes an
//     empty upper bound as the largest key, which only the last region accepts. See mvcc.Extent.Exceeded.
//   - RawBatchScan takes an empty end as the next range's start, and rejects empty and reversed ranges (mod.rs:
//     check_key_ranges). See mvcc.Raw.BatchScan.
//   - StoreSafeTS with two empty bounds covers all regions (raftstore: store/worker/check_leader.rs).
//   - ResolveLock and PessimisticRollback without keys cover the whole region.
//
// # State beside the data
//
// A store's change feed has a map of each watched region's locks and a heap for each registration (package feed:
// locks.go). Its safe timestamp tracks locks, too (mvcc.staleLock). Each of them misses some removals of locks.
